//! A headless browser that shows a page, for the tests of consoles.

use quorate_interop::{Failure, TestResult, ensure};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

/// Whether there is a browser. If not, says that the test does less.
pub fn is_installed() -> bool {
    let is_installed = Command::new("chromium").arg("--version").output().is_ok();
    if !is_installed {
        let _ =
            writeln!(std::io::stderr(), "\nLEFT OUT: a test, because chromium is not installed");
    }
    is_installed
}

/// Starts a headless browser. With a virtual clock it waits for everything that the page loads, for about five updates.
pub fn chromium(work: &Path) -> Command {
    let mut command = Command::new("chromium");
    command
        // The tests often run as root in a container.
        .args(["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
        .args(["--enable-logging=stderr", "--no-first-run", "--disable-extensions"])
        .args(["--disable-background-networking", "--disable-component-update", "--disable-sync"])
        .arg(format!("--user-data-dir={}", work.join("profile").display()))
        .arg("--virtual-time-budget=5000")
        .stdin(Stdio::null());
    command
}

/// The page after some seconds.
pub struct Page {
    pub text: String,
    pub updates: usize,
}

impl Page {
    pub fn open(url: &str, work: &Path) -> TestResult<Page> {
        let output = chromium(work)
            .args(["--dump-dom", url])
            .output()
            .map_err(|e| Failure(format!("chromium: {e}")))?;
        let (html, said) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        ensure!(output.status.success(), "chromium ended with {}: {said}", output.status);
        ensure!(
            !said.contains("Uncaught") && !said.contains("Refused to"),
            "the page failed: {said}"
        );
        let updates = html
            .split_once("data-updates=\"")
            .and_then(|(_, rest)| rest.split('"').next()?.parse().ok());
        ensure!(!html.contains("data-failed"), "an update failed: {html}");
        Ok(Page { text: text_of(&html), updates: updates.unwrap_or(0) })
    }

    pub fn shows(&self, what: &str) -> TestResult<()> {
        ensure!(self.text.contains(what), "no {what:?} in:\n{}", self.text);
        Ok(())
    }
}

/// The visible text, without tags, scripts and styles.
fn text_of(html: &str) -> String {
    let body = html.split("<body").nth(1).unwrap_or(html);
    let body = body.split("<script").next().unwrap_or(body);
    let mut text = String::new();
    for part in body.split('<') {
        text.push_str(part.split_once('>').map_or("", |(_, after)| after));
        text.push(' ');
    }
    text
}

/// Fails if the page is wider than a small phone. The browser has no window that is so narrow, so the page is in a frame.
pub fn fits_on_a_phone(url: &str, work: &Path) -> TestResult<()> {
    let html = format!(
        "<iframe src='{url}' width=360 height=4000></iframe><script>setInterval(() => {{ const page = frames[0].document; \
         if (page.body.dataset.updates) document.title = 'width ' + page.documentElement.scrollWidth }}, 500)</script>"
    );
    let fault = |e| Failure(format!("chromium: {e}"));
    let outer = serve_once(html).map_err(fault)?;
    let reads_frames = ["--disable-web-security", "--disable-site-isolation-trials"];
    let output = chromium(work)
        .args(reads_frames)
        .args(["--hide-scrollbars", "--dump-dom", &outer])
        .output();
    let html = String::from_utf8_lossy(&output.map_err(fault)?.stdout).into_owned();
    ensure!(html.contains("<title>width 360<"), "{html}");
    Ok(())
}

/// The URL of a page with this content. A file would not do, because it may not read a frame that came over HTTP.
fn serve_once(html: String) -> std::io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}/", listener.local_addr()?);
    std::thread::spawn(move || {
        let has_request = |it: &TcpStream| {
            BufReader::new(it).lines().map_while(Result::ok).any(|line| line.is_empty())
        };
        let mut stream = listener.incoming().flatten().find(has_request)?;
        write!(stream, "HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n{html}").ok()
    });
    Ok(url)
}
