//! Opens a report in a real browser, if one is installed, and checks that its script runs without errors.

use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use ringmain_bench::report::render;
use ringmain_bench::result::Document;

const BROWSERS: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];

fn browser() -> Option<PathBuf> {
    let folders = std::env::var_os("PATH")?;
    let mut files =
        std::env::split_paths(&folders).flat_map(|folder| BROWSERS.map(|browser| folder.join(browser)));
    files.find(|file| file.is_file())
}

#[test]
fn a_browser_shows_every_chart_and_complains_of_nothing() {
    let Some(browser) = browser() else {
        // Not reported to `cargo ci` as a skip: the page's content is tested without a browser.
        let message = "no Chromium or Chrome on the PATH: the report was not opened in a browser\n";
        std::io::stderr().write_all(message.as_bytes()).unwrap();
        return;
    };
    let kept = [include_str!("fixtures/result-comparison.json"), include_str!("fixtures/result-sweep.json")];
    let documents = kept.map(|text| Document::parse(text.as_bytes()).unwrap());
    let report = render(&documents).unwrap();
    let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("report");
    std::fs::create_dir_all(&directory).unwrap();
    let page = directory.join("report.html");
    std::fs::write(&page, &report.html).unwrap();

    let mut command = Command::new(browser);
    command
        .args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"])
        .args(["--disable-background-networking", "--disable-component-update", "--enable-logging=stderr"])
        .arg(format!("--user-data-dir={}", directory.join("profile").display()))
        .arg("--dump-dom")
        .arg(format!("file://{}", page.display()));
    if rustix::process::geteuid().is_root() {
        // The browser refuses to start as root otherwise.
        command.arg("--no-sandbox");
    }
    let output = command.output().unwrap();
    std::fs::remove_dir_all(&directory).unwrap();

    let (shown, said) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{said}");
    assert_eq!(shown.matches("<div class=\"save\">").count(), report.charts.len(), "{said}");
    assert!(!said.contains("CONSOLE"), "{said}");
}
