//! What a load tells the deployer about images to build. The canonical document does not show it.

use compose::{Build, BuildSecret, Diagnostics, Input, Loaded, SourceFile, load};

fn load_service(service: &str, allow_host: bool) -> Result<Loaded, Diagnostics> {
    let secrets = "{npmrc: {file: .npmrc}, token: {environment: TOKEN}, shared: {external: true}}";
    let text = format!("services: {{web: {service}}}\nsecrets: {secrets}\n");
    load(Input {
        files: vec![SourceFile { name: "compose.yml".to_owned(), bytes: text.into_bytes() }],
        folder: "/srv/shop".to_owned(),
        environment: [("TOKEN".to_owned(), "s3cret".to_owned())].into(),
        read_file: &|path| Ok((path == ".npmrc").then(Vec::new)),
        allow_host,
        ..Input::default()
    })
}

#[test]
fn settings_that_change_the_image_reach_the_builder() {
    let service = r#"{pull_policy: build, platform: linux/arm64, build: {
        dockerfile_inline: "FROM a\nRUN b", shm_size: 1k, extra_hosts: [db=10.0.0.1], ssh: [default, key=id_rsa],
        additional_contexts: [lib=lib, "base=docker-image://debian"], secrets: [npmrc, {source: token, target: api}]}}"#;
    let loaded = load_service(service, true).expect("a valid project");
    let expected = Build {
        service: "web".into(),
        context: "/srv/shop/.".into(),
        dockerfile_inline: Some("FROM a\nRUN b".into()),
        on_every_deploy: true,
        platform: Some("linux/arm64".into()),
        additional_contexts: [("lib", "/srv/shop/lib"), ("base", "docker-image://debian")]
            .map(|(name, context)| (name.to_owned(), context.to_owned()))
            .into(),
        secrets: [
            ("npmrc".to_owned(), BuildSecret::File("/srv/shop/.npmrc".into())),
            ("api".to_owned(), BuildSecret::Value("s3cret".into())),
        ]
        .into(),
        ssh: vec!["default".into(), "key=/srv/shop/id_rsa".into()],
        extra_hosts: vec!["db:10.0.0.1".into()],
        shm_size: Some(1024),
        ..Build::default()
    };
    assert_eq!(loaded.images_to_build, [expected]);
    assert!(loaded.contents.0.is_empty(), "the cluster gets no secret of a build");
}

#[test]
fn settings_that_cannot_be_honoured_are_refused() {
    for (build, part) in [
        ("additional_contexts: {base: 'service:db'}", "cannot be a build context"),
        ("secrets: [shared]", "cannot use the external"),
        ("secrets: [tokne]", "did you mean `token`?"),
        ("ssh: [default]", "`--allow-host`"),
    ] {
        let refusal = load_service(&format!("{{build: {{{build}}}}}"), false).expect_err(build);
        assert!(refusal.to_string().contains(part), "{build}: {refusal}");
    }
}
