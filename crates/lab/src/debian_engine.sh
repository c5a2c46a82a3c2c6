#!/bin/sh
# Unpacks the Docker Engine of a Debian suite into a folder, with the libraries that it needs. Installs nothing.
# Usage: debian_engine.sh SUITE FOLDER. The programs are in FOLDER/programs.
set -eu
suite=$1 folder=$2
work=$folder/download root=$folder/root
rm -rf "$work" "$root" "$folder/programs"
mkdir -p "$work/lists/partial" "$work/archives/partial" "$work/programs"
trap 'rm -rf "$work"' EXIT

find_mirror() { apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1; }
[ -n "$(find_mirror)" ] || apt-get -qq update
mirror=$(find_mirror)
[ -n "$mirror" ] || { echo "apt has no Debian mirror among its sources" >&2; exit 1; }
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$work/sources.list"
# With an empty status file, apt downloads every dependency.
: >"$work/status"
suite_apt() {
    apt-get -qq -y -o Dir::State::lists="$work/lists" -o Dir::State::status="$work/status" \
        -o Dir::Etc::sourcelist="$work/sources.list" -o Dir::Etc::sourceparts=/dev/null \
        -o Dir::Cache="$work" -o Dir::Cache::archives="$work/archives" -o Acquire::Languages=none \
        -o APT::Sandbox::User=root -o APT::Update::Error-Mode=any -o Debug::NoLocking=1 "$@"
}
suite_apt update
suite_apt --no-install-recommends --download-only install docker.io containerd runc docker-buildx >/dev/null

for name in bin sbin lib lib64; do
    mkdir -p "$root/usr/$name"
    ln -s "usr/$name" "$root/$name"
done
for package in "$work"/archives/*.deb; do
    case ${package##*/} in
    lib* | docker* | containerd_* | runc_* | tini*)
        dpkg-deb --fsys-tarfile "$package" | tar -x -C "$root" --keep-directory-symlink --exclude='./usr/share/*'
        ;;
    esac
done

libraries=$(dirname "$(find "$root/usr/lib" -name libc.so.6 | head -n 1)")
for name in dockerd containerd containerd-shim-runc-v2 runc docker-proxy docker-init docker-buildx; do
    program=$work/programs/$name
    cp -L "$(find "$root/usr" -name "$name" ! -type d | head -n 1)" "$program"
    # Static programs have no loader.
    if loader=$(patchelf --print-interpreter "$program" 2>/dev/null); then
        patchelf --set-interpreter "$root$loader" --force-rpath --set-rpath "$libraries" "$program"
    fi
done
rm -rf "$root/usr/bin" "$root/usr/sbin" "$root/usr/libexec"
"$work/programs/dockerd" --version
# The folder appears last, so that an interrupted run is repeated.
mv "$work/programs" "$folder/programs"
