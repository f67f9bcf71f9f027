//! Drives a headless Chromium over a pipe, using the Chrome DevTools Protocol.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_tests::interop;
use ringmain_tests::skip::skip;
use ringmain_tests::wait::wait_until;
use serde_json::{Value, json};

/// Time limit for a page to show the expected content.
const SHOWN_WITHIN: Duration = Duration::from_secs(20);

/// The script of axe-core, if it can be installed.
static AXE: LazyLock<Option<String>> = LazyLock::new(|| {
    interop::axe().map_err(|error| skip("the accessibility of the console", &error.to_string())).ok()
});

/// A browser with one page.
#[derive(Debug)]
pub(crate) struct Browser {
    process: Child,
    commands: ChildStdin,
    responses: BufReader<ChildStdout>,
    session: Option<String>,
    next_id: u64,
    /// The errors that the page reported.
    complaints: Vec<String>,
}

impl Browser {
    /// Starts the browser with its own profile. Returns `None` if Chromium is not installed.
    pub(crate) fn start(profile: &Path) -> Option<Self> {
        let find =
            |name: &&str| Command::new("which").arg(name).output().is_ok_and(|found| found.status.success());
        let program = ["chromium", "chromium-browser", "google-chrome"].into_iter().find(find)?;
        // Chromium's sandbox is unavailable when running as root.
        let sandbox = if rustix::process::geteuid().is_root() { "--no-sandbox" } else { "" };
        // Chromium reads commands from descriptor 3 and responds on 4. It makes no connections other than the page's.
        let line = format!(
            "exec {program} --headless {sandbox} --disable-gpu --disable-quic --no-first-run \
             --disable-background-networking --disable-component-update --disable-sync --remote-debugging-pipe \
             --user-data-dir=\"$0\" about:blank 3<&0 4>&1 </dev/null >/dev/null 2>&1"
        );
        let mut process = Command::new("bash")
            .args(["-c", &line])
            .arg(profile)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a shell");
        let commands = process.stdin.take().expect("it was asked for");
        let responses = BufReader::new(process.stdout.take().expect("it was asked for"));
        let mut browser =
            Self { process, commands, responses, session: None, next_id: 0, complaints: Vec::new() };
        let target = browser.command("Target.createTarget", json!({ "url": "about:blank" }));
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        let session = browser.command("Target.attachToTarget", attach);
        browser.session = session["sessionId"].as_str().map(str::to_owned);
        for domain in ["Page", "Runtime", "Log"] {
            browser.command(&format!("{domain}.enable"), json!({}));
        }
        Some(browser)
    }

    /// Sets the page's width and its light or dark colour scheme.
    pub(crate) fn look_like(&mut self, width: u32, scheme: &str) {
        let metrics = json!({ "width": width, "height": 850, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.command("Emulation.setDeviceMetricsOverride", metrics);
        let features = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.command("Emulation.setEmulatedMedia", features);
    }

    /// Navigates to an address.
    pub(crate) fn open(&mut self, address: &str) {
        // Go to a blank page first: changing only the fragment would not load a new page.
        self.command("Page.navigate", json!({ "url": "about:blank" }));
        self.command("Page.navigate", json!({ "url": address }));
    }

    /// Evaluates an expression in the page and returns its value.
    pub(crate) fn evaluate(&mut self, expression: &str) -> Value {
        let params = json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let mut response = self.command("Runtime.evaluate", params);
        assert!(response["exceptionDetails"].is_null(), "{expression}: {}", response["exceptionDetails"]);
        response["result"]["value"].take()
    }

    /// Returns the accessibility violations that axe-core rates as serious or worse.
    fn obstacles(&mut self, axe: &str) -> Value {
        self.evaluate(&format!("{axe};0"));
        let found = self.evaluate(
            "axe.run().then(({ passes, violations }) => ({ looked_at: passes.length, found: violations \
               .filter(({ impact }) => ['serious', 'critical'].includes(impact)) \
               .map(({ id, nodes }) => [id, nodes.map(({ html }) => html)]) }))",
        );
        assert_ne!(found["looked_at"], json!(0), "axe-core has looked at nothing");
        found["found"].clone()
    }

    /// Waits until an expression is true.
    pub(crate) fn wait_for(&mut self, expression: &str) {
        // A page that has not loaded yet has no body.
        let there = format!("document.body !== null && ({expression})");
        if !wait_until(SHOWN_WITHIN, || self.evaluate(&there) == json!(true)) {
            let text = self.evaluate("document.body.innerText");
            panic!("{expression} is not true; the page says {text}; it complained of {:?}", self.complaints);
        }
    }

    /// Waits until the page shows a text.
    pub(crate) fn wait_for_text(&mut self, text: &str) {
        self.wait_for(&format!("document.body.innerText.includes({})", json!(text)));
    }

    /// Waits for a button with exactly this text, and clicks the first one.
    pub(crate) fn click(&mut self, text: &str) {
        self.wait_for(&format!(
            "[...document.querySelectorAll('button')].some((it) => it.textContent === {} && !it.click())",
            json!(text)
        ));
    }

    /// Fills in the named fields of the open dialog, and submits it.
    pub(crate) fn submit(&mut self, fields: &[(&str, &str)]) {
        self.submit_form("dialog[open] form", fields);
    }

    /// Waits for a form, fills in the named fields in order, and submits it.
    pub(crate) fn submit_form(&mut self, selector: &str, fields: &[(&str, &str)]) {
        self.wait_for(&format!("document.querySelector('{selector} [type=submit]:enabled') !== null"));
        self.evaluate(&format!(
            "{{ const form = document.querySelector('{selector}'); \
                for (const [name, value] of {}) {{ \
                  const field = form.elements[name]; field.value = value; \
                  for (const type of ['input', 'change']) field.dispatchEvent?.(new Event(type, {{ bubbles: true }})); \
                }} \
                form.requestSubmit(); }}",
            json!(fields)
        ));
    }

    /// Logs in at the login form. Forgets the complaints about the 401 responses that led to it.
    pub(crate) fn log_in(&mut self, user: &str, password: &str) {
        self.submit_form("form.login", &[("user", user), ("password", password)]);
        self.wait_for(&format!(
            "!document.querySelector('.login') && document.querySelector('#person span')?.textContent === {}",
            json!(user)
        ));
        self.complaints.retain(|complaint| !complaint.contains("status of 401"));
    }

    /// Accepts the certificates that a test has issued itself.
    pub(crate) fn accept_test_certificates(&mut self) {
        self.command("Security.setIgnoreCertificateErrors", json!({ "ignore": true }));
    }

    /// Checks the page's width and accessibility, and that no text has become markup. Saves a screenshot in the directory
    /// `RINGMAIN_SCREENSHOTS`, if that is set.
    pub(crate) fn check_page(&mut self, name: &str) {
        let width = self.evaluate("document.documentElement.clientWidth");
        if let Some(directory) = std::env::var_os("RINGMAIN_SCREENSHOTS") {
            let shot = self.command("Page.captureScreenshot", json!({}));
            let image = STANDARD.decode(shot["data"].as_str().expect("an image")).expect("base64");
            let file = format!("{}-{width}.png", name.replace('#', "").replace('/', "-"));
            std::fs::write(Path::new(&directory).join(file), image).expect("the directory exists");
        }
        for fault in [
            "document.documentElement.scrollWidth > document.documentElement.clientWidth",
            "[...document.querySelectorAll('input, select, textarea')].some((field) => !field.labels.length)",
            "[...document.querySelectorAll('a, button')].some((element) => !element.textContent.trim())",
            "document.querySelector('img:not(.brand img)') !== null",
            "/\\bundefined\\b|\\bNaN\\b|\\[object /.test(document.body.innerText)",
        ] {
            assert_eq!(self.evaluate(fault), json!(false), "{name} at {width}: {fault}");
        }
        if let Some(axe) = &*AXE {
            assert_eq!(self.obstacles(axe), json!([]), "{name} at {width}");
        }
    }

    /// Returns the script, console and load errors since the previous call.
    pub(crate) fn take_complaints(&mut self) -> Vec<String> {
        std::mem::take(&mut self.complaints)
    }

    fn command(&mut self, method: &str, parameters: Value) -> Value {
        self.next_id += 1;
        let mut command = json!({ "id": self.next_id, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            command["sessionId"] = json!(session);
        }
        self.commands.write_all(format!("{command}\0").as_bytes()).expect("the browser listens");
        loop {
            let mut message = Vec::new();
            self.responses.read_until(0, &mut message).expect("the browser answers");
            message.pop();
            let mut message: Value = serde_json::from_slice(&message).expect("the browser speaks JSON");
            if message["id"] == json!(self.next_id) {
                assert!(message["error"].is_null(), "{method}: {}", message["error"]);
                return message["result"].take();
            }
            self.note(&message);
        }
    }

    fn note(&mut self, event: &Value) {
        let is_complaint = match event["method"].as_str() {
            Some("Runtime.exceptionThrown") => true,
            Some("Runtime.consoleAPICalled") => event["params"]["type"] == "error",
            Some("Log.entryAdded") => event["params"]["entry"]["level"] == "error",
            _ => false,
        };
        if is_complaint {
            self.complaints.push(event["params"].to_string());
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The browser may already have exited, if that is why a test failed.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
