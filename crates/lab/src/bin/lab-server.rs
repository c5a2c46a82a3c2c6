//! The HTTP server inside test images. It answers with its own identity, and misbehaves on request.
//!
//! The lab compiles this file by itself into a static program for images without any libraries, so it uses
//! only the standard library. These environment variables control it:
//!
//! | variable | effect |
//! |---|---|
//! | `PORT` | port to listen on, 80 by default |
//! | `UDP_PORT` | also answers datagrams on this port |
//! | `VERSION`, `SLOT` | shown in responses |
//! | `START_DELAY_MS` | delay before it listens |
//! | `DELAY_MS` | delay before each response |
//! | `CRASH_AFTER_MS` | exits with code 3 after this time |
//! | `FAIL_HEALTH` | if not empty, `/health` returns 503 |
//! | `FAIL_HEALTH_AFTER_MS` | `/health` returns 503 after this time |
//! | `LOG_REQUESTS` | if not empty, logs one line per request |
//! | `LOG_EVERY_MS` | logs a line `tick N` at this interval |
//!
//! Paths: `/` returns the identity; `/health`; `/env` the environment; `/file/PATH` a file's content;
//! `/write/PATH/TEXT` writes a file; `/sleep/MS` answers late; `/unhealthy` and `/healthy` set the health;
//! `/spin/ROUNDS` computes; `/crash/CODE` exits. Any path accepts a WebSocket upgrade (with the key of RFC 6455's example) and answers
//! each message with the identity. When the file `/tmp/stop` appears, the server finishes its open requests
//! and exits.
//!
//! Subcommands, all with addresses instead of names:
//!
//! - `check` requests `/health` of the server in the same container; it is the image's health check.
//! - `http-get ADDRESS:PORT` prints another server's identity.
//! - `http-poll ADDRESS:PORT FILE` sends requests over one connection and writes their number, or the error
//!   that ended the connection, to a file.
//! - `udp-get ADDRESS:PORT` prints another server's identity, requested by a datagram.
//! - `udp-send FROM TO TEXT` sends a datagram.
//! - `udp-receive PORT FILE` writes received datagrams to a file.
#![expect(clippy::print_stdout, reason = "a container's standard output is its log")]
#![expect(clippy::disallowed_methods, reason = "a test server waits and ticks in real time")]

use std::{
    env, fs,
    io::{self, BufRead, BufReader, ErrorKind, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    process::ExitCode,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
    time::Duration,
};

/// Number of requests being answered.
static OPEN_REQUESTS: AtomicUsize = AtomicUsize::new(0);
/// Whether `/health` returns 503.
static UNHEALTHY: AtomicBool = AtomicBool::new(false);

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["check"] => return check_health(),
        ["http-get", server] => return print_result(http_get(server)),
        ["udp-get", server] => return print_result(udp_get(server)),
        ["udp-send", from, to, text] => return print_result(udp_send(from, to, text)),
        ["udp-receive", port, file] => return print_result(udp_receive(port, file)),
        ["http-poll", server, file] => return print_result(http_poll(server, file)),
        _ => {}
    }
    thread::sleep(env_millis("START_DELAY_MS").unwrap_or_default());
    run_after("CRASH_AFTER_MS", || std::process::exit(3));
    run_after("FAIL_HEALTH_AFTER_MS", || UNHEALTHY.store(true, Ordering::SeqCst));
    log_ticks();
    if let Ok(port) = env::var("UDP_PORT") {
        thread::spawn(move || serve_udp(&port));
    }
    let listener = match TcpListener::bind(("0.0.0.0", listen_port())) {
        Ok(listener) => listener,
        Err(error) => {
            println!("cannot listen on port {}: {error}", listen_port());
            return ExitCode::from(1);
        }
    };
    println!("{} listening on port {}", identity(), listen_port());
    serve(&listener);
    println!("{} exiting", identity());
    ExitCode::SUCCESS
}

/// Accepts connections. When asked to stop, it waits for open requests and exits.
fn serve(listener: &TcpListener) {
    thread::spawn(|| {
        while fs::metadata("/tmp/stop").is_err() {
            thread::sleep(Duration::from_millis(20));
        }
        while OPEN_REQUESTS.load(Ordering::SeqCst) > 0 {
            thread::sleep(Duration::from_millis(5));
        }
        println!("{} stopped", identity());
        std::process::exit(0);
    });
    for stream in listener.incoming() {
        match stream {
            Ok(stream) => {
                OPEN_REQUESTS.fetch_add(1, Ordering::SeqCst);
                thread::spawn(move || {
                    serve_connection(stream);
                    OPEN_REQUESTS.fetch_sub(1, Ordering::SeqCst);
                });
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            // For example, the process has no file descriptors left until other connections close.
            Err(_) => thread::sleep(Duration::from_millis(10)),
        }
    }
}

/// Answers the requests of one connection until the client closes it.
fn serve_connection(stream: TcpStream) {
    let Ok(mut writer) = stream.try_clone() else { return };
    let mut reader = BufReader::new(stream);
    while let Some(RequestHead { path, close, websocket }) = read_request(&mut reader) {
        if websocket {
            // Either side may close the connection at any time.
            let _ = serve_websocket(&mut reader, &mut writer);
            return;
        }
        thread::sleep(env_millis("DELAY_MS").unwrap_or_default());
        let (status, body) = respond(&path);
        if env_flag("LOG_REQUESTS") {
            println!("{} {status} {path}", identity());
        }
        let head = format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\nConnection: {}\r\n\r\n",
            body.len(),
            if close { "close" } else { "keep-alive" }
        );
        let sent = writer.write_all(&[head.as_bytes(), body.as_bytes()].concat());
        if sent.is_err() || close {
            return;
        }
    }
}

/// The head of a request.
struct RequestHead {
    path: String,
    /// The client asks to close the connection after the response.
    close: bool,
    /// The client asks for an upgrade to WebSocket.
    websocket: bool,
}

/// Reads the head of one request.
fn read_request(reader: &mut impl BufRead) -> Option<RequestHead> {
    let mut line = String::new();
    reader.read_line(&mut line).ok().filter(|bytes| *bytes > 0)?;
    let path = line.split(' ').nth(1)?.to_owned();
    let mut close = line.trim_end().ends_with("HTTP/1.0");
    let mut websocket = false;
    loop {
        let mut header = String::new();
        reader.read_line(&mut header).ok().filter(|bytes| *bytes > 0)?;
        let header = header.trim().to_ascii_lowercase();
        match header.split_once(':') {
            None => return Some(RequestHead { path, close, websocket }),
            Some(("upgrade", value)) => websocket = value.trim() == "websocket",
            Some(("connection", value)) => close = value.trim() == "close",
            Some(_) => {}
        }
    }
}

/// Answers each short WebSocket message (RFC 6455 §5.2) with the identity, until the client closes.
fn serve_websocket(reader: &mut impl Read, writer: &mut impl Write) -> io::Result<()> {
    // The response to the example key of RFC 6455 §1.3.
    let head = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
                Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n";
    writer.write_all(head.as_bytes())?;
    loop {
        let mut head = [0; 2];
        reader.read_exact(&mut head)?;
        // Clients mask their messages, with a mask of four bytes before the text.
        let mut message = vec![0; usize::from(head[1] & 0x7f) + 4];
        reader.read_exact(&mut message)?;
        if head[0] & 0x0f == 8 {
            return Ok(());
        }
        let text = identity();
        let length = u8::try_from(text.len()).ok().filter(|n| *n < 126).unwrap_or(0);
        writer.write_all(&[0x81, length])?;
        writer.write_all(&text.as_bytes()[..usize::from(length)])?;
    }
}

fn respond(path: &str) -> (&'static str, String) {
    const OK: &str = "200 OK";
    let (word, rest) =
        path[1.min(path.len())..].split_once('/').unwrap_or((path.trim_start_matches('/'), ""));
    match word {
        "" => (OK, format!("{}\n", identity())),
        "health" if UNHEALTHY.load(Ordering::SeqCst) || env_flag("FAIL_HEALTH") => {
            ("503 Service Unavailable", "unhealthy\n".to_owned())
        }
        "health" => (OK, "healthy\n".to_owned()),
        "healthy" | "unhealthy" => {
            UNHEALTHY.store(word == "unhealthy", Ordering::SeqCst);
            (OK, format!("{word}\n"))
        }
        "env" => (OK, environment()),
        "file" => match fs::read_to_string(format!("/{rest}")) {
            Ok(text) => (OK, text),
            Err(error) => ("404 Not Found", format!("{error}\n")),
        },
        "write" => write_file(rest),
        "sleep" => {
            thread::sleep(Duration::from_millis(rest.parse().unwrap_or(0)));
            (OK, format!("{}\n", identity()))
        }
        "spin" => {
            let rounds: u64 = rest.parse().unwrap_or(0);
            (OK, format!("{}\n", (0..rounds).map(std::hint::black_box).fold(0, u64::wrapping_add)))
        }
        "crash" => std::process::exit(rest.parse().unwrap_or(3)),
        _ => ("404 Not Found", "not found\n".to_owned()),
    }
}

fn environment() -> String {
    let lines: Vec<_> = env::vars().map(|(key, value)| format!("{key}={value}")).collect();
    format!("{}\n", lines.join("\n"))
}

fn write_file(rest: &str) -> (&'static str, String) {
    let (path, text) = rest.rsplit_once('/').unwrap_or((rest, ""));
    match fs::write(format!("/{path}"), text) {
        Ok(()) => ("200 OK", "written\n".to_owned()),
        Err(error) => ("500 Internal Server Error", format!("{error}\n")),
    }
}

/// Requests `/health` of the server in the same container.
fn check_health() -> ExitCode {
    let ask = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", listen_port()))?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        stream.write_all(b"GET /health HTTP/1.0\r\n\r\n")?;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line)?;
        Ok(line)
    };
    match ask() {
        Ok(line) if line.contains(" 200 ") => ExitCode::SUCCESS,
        Ok(line) => {
            println!("{}", line.trim());
            ExitCode::from(1)
        }
        Err(error) => {
            println!("{error}");
            ExitCode::from(1)
        }
    }
}

/// Requests a server's identity over HTTP.
fn http_get(server: &str) -> io::Result<String> {
    let address = server.parse().map_err(io::Error::other)?;
    let timeout = Some(Duration::from_secs(2));
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(2))?;
    stream.set_read_timeout(timeout)?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text.split_once("\r\n\r\n").map_or(text.clone(), |(_, body)| body.to_owned()))
}

/// Requests a server's identity over UDP.
fn udp_get(server: &str) -> io::Result<String> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_read_timeout(Some(Duration::from_secs(2)))?;
    socket.connect(server)?;
    socket.send(b"who?")?;
    let mut buffer = [0; 2048];
    let length = socket.recv(&mut buffer)?;
    Ok(String::from_utf8_lossy(&buffer[..length]).into_owned())
}

/// Sends a datagram from one address to another.
fn udp_send(from: &str, to: &str, text: &str) -> io::Result<String> {
    let address = |text: &str| text.parse::<SocketAddr>().map_err(io::Error::other);
    UdpSocket::bind(address(from)?)?.send_to(text.as_bytes(), address(to)?)?;
    Ok(String::new())
}

/// Answers every datagram on a port with the identity.
fn serve_udp(port: &str) -> io::Result<()> {
    let socket = UdpSocket::bind(("0.0.0.0", port.parse().map_err(io::Error::other)?))?;
    let mut buffer = [0; 2048];
    loop {
        let (_, from) = socket.recv_from(&mut buffer)?;
        socket.send_to(identity().as_bytes(), from)?;
    }
}

/// Writes all datagrams received on a port to a file.
fn udp_receive(port: &str, file: &str) -> io::Result<String> {
    let socket = UdpSocket::bind(("0.0.0.0", port.parse().map_err(io::Error::other)?))?;
    let mut file = fs::File::create(file)?;
    let mut buffer = [0; 2048];
    loop {
        let length = socket.recv(&mut buffer)?;
        file.write_all(&buffer[..length])?;
    }
}

/// Sends requests over one connection until it breaks.
fn http_poll(server: &str, file: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream.try_clone()?);
    let mut answers = 0;
    let mut answer = || {
        stream.write_all(b"GET / HTTP/1.1\r\n\r\n")?;
        let mut length = 0;
        loop {
            let mut line = String::new();
            if reader.read_line(&mut line)? == 0 {
                return Err(io::Error::from(ErrorKind::UnexpectedEof));
            }
            let line = line.trim().to_ascii_lowercase();
            if let Some(bytes) = line.strip_prefix("content-length:") {
                length = bytes.trim().parse().map_err(io::Error::other)?;
            } else if line.is_empty() {
                return reader.read_exact(&mut vec![0; length]);
            }
        }
    };
    loop {
        if let Err(error) = answer() {
            fs::write(file, format!("broken after {answers}: {error}"))?;
            return Err(error);
        }
        answers += 1;
        // Replaces the file atomically, so that readers always see a complete number.
        fs::write(format!("{file}.new"), answers.to_string())?;
        fs::rename(format!("{file}.new"), file)?;
        thread::sleep(Duration::from_millis(50));
    }
}

fn print_result(outcome: io::Result<String>) -> ExitCode {
    match outcome {
        Ok(text) => {
            println!("{}", text.trim());
            ExitCode::SUCCESS
        }
        Err(error) => {
            println!("{error}");
            ExitCode::from(1)
        }
    }
}

fn identity() -> String {
    let text = |key: &str| env::var(key).unwrap_or_else(|_| "-".to_owned());
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let slot = env::var("SLOT").unwrap_or_else(|_| text("CLUSTER_SLOT"));
    format!("host {} version {} slot {slot}", host.trim(), text("VERSION"))
}

fn log_ticks() {
    let Some(interval) = env_millis("LOG_EVERY_MS") else { return };
    thread::spawn(move || {
        for count in 1_u64.. {
            thread::sleep(interval);
            println!("tick {count}");
        }
    });
}

fn run_after(key: &str, act: impl FnOnce() + Send + 'static) {
    if let Some(wait) = env_millis(key) {
        thread::spawn(move || {
            thread::sleep(wait);
            act();
        });
    }
}

fn env_millis(key: &str) -> Option<Duration> {
    env::var(key).ok()?.parse().ok().map(Duration::from_millis)
}

fn env_flag(key: &str) -> bool {
    env::var(key).is_ok_and(|value| !value.is_empty())
}

fn listen_port() -> u16 {
    env::var("PORT").ok().and_then(|text| text.parse().ok()).unwrap_or(80)
}
