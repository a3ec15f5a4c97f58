//! Headless Chromium on a test host, driven with real mouse and key events.
//!
//! Uses the DevTools protocol over a pipe, which crosses the host's network namespace; WebDriver would need a port
//! there. This is a test tool: a failed step panics with the text of the page.

use base64::Engine as _;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// Runs as root, for which Chromium has no sandbox. Chromium reads commands from descriptor 3 and responds on 4.
const START: &str = "exec chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-first-run \
    --disable-background-networking --disable-component-update --disable-sync --no-proxy-server \
    --ignore-certificate-errors --hide-scrollbars --user-data-dir=/run/chromium --remote-debugging-pipe \
    about:blank 3<&0 4>&1 </dev/null >/dev/null 2>&1";

/// Whether `chromium` is in the search path.
pub fn is_installed() -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
        .any(|dir| dir.join("chromium").is_file())
}

/// A browser with one tab. It is killed when dropped or when its host is destroyed.
pub struct Browser {
    process: Child,
    messages: Receiver<Value>,
    last_id: u64,
    session: Value,
    /// Exceptions of scripts and violations of the content security policy.
    pub script_errors: Vec<String>,
}

impl Browser {
    /// Starts a browser with a window 1180 pixels wide and the light colour scheme.
    pub fn start(host: &lab::Host) -> Self {
        let command = host.command("sh").args(["-c", START]).env("HOME", "/run/chromium");
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("chromium starts");
        let answers =
            BufReader::new(process.stdout.take().expect("it is piped")).split(0).map_while(Result::ok);
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            answers.filter_map(|it| serde_json::from_slice(&it).ok()).try_for_each(|it| sender.send(it))
        });
        let mut browser =
            Self { process, messages, last_id: 0, session: Value::Null, script_errors: Vec::new() };
        let tab = browser.call("Target.createTarget", &json!({"url": "about:blank"}));
        browser.session = browser.call("Target.attachToTarget", &json!({"targetId": tab["targetId"], "flatten": true}))["sessionId"].take();
        for domain in ["Runtime.enable", "Log.enable"] {
            browser.call(domain, &json!({}));
        }
        browser.set_screen(1180, "light");
        browser
    }

    /// Calls a DevTools method. Returns null if the call fails, as it does during navigation.
    pub fn call(&mut self, method: &str, params: &Value) -> Value {
        self.last_id += 1;
        let mut request = json!({"id": self.last_id, "method": method, "params": params});
        if !self.session.is_null() {
            request["sessionId"] = self.session.clone();
        }
        let pipe = self.process.stdin.as_mut().expect("it is piped");
        pipe.write_all(format!("{request}\0").as_bytes()).expect("chromium runs");
        loop {
            let mut message =
                self.messages.recv_timeout(WAIT_TIMEOUT).unwrap_or_else(|error| panic!("{method}: {error}"));
            if message["id"] == self.last_id {
                return message["result"].take();
            }
            let is_violation = message["params"]["entry"]["source"] == "security"
                && message["params"]["entry"]["level"] == "error";
            if message["method"] == "Runtime.exceptionThrown" || is_violation {
                self.script_errors.push(message["params"].to_string());
            }
        }
    }

    /// The value of a JavaScript expression, or of the promise that it returns. It also works while scripts are off.
    pub fn evaluate(&mut self, expression: &str) -> Value {
        let params = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        self.call("Runtime.evaluate", &params)["result"]["value"].take()
    }

    /// Waits until the page is loaded and an expression is neither false nor null. Returns its value.
    #[track_caller]
    pub fn wait_for(&mut self, expression: &str) -> Value {
        let begun = Instant::now();
        loop {
            let value = self
                .evaluate(&format!("document.readyState == 'complete' && !window.isLeft && ({expression})"));
            if !value.is_null() && value != false {
                return value;
            }
            assert!(
                begun.elapsed() < WAIT_TIMEOUT,
                "still waiting for {expression}: {}",
                self.evaluate("document.body.innerText")
            );
            std::thread::sleep(Duration::from_millis(40));
        }
    }

    /// Waits until a visible element that matches `selector` contains `text`.
    #[track_caller]
    pub fn wait_for_text(&mut self, selector: &str, text: &str) {
        self.wait_for(&format!("!!{}", element(selector, text)));
    }

    /// Loads a page.
    #[track_caller]
    pub fn open(&mut self, address: &str) {
        self.navigate_by(|browser| drop(browser.call("Page.navigate", &json!({"url": address}))));
    }

    #[track_caller]
    fn navigate_by(&mut self, action: impl FnOnce(&mut Self)) {
        self.evaluate("window.isLeft = true");
        action(self);
        self.wait_for("true");
    }

    /// Clicks the first link or button with this text below `scope`, and waits for the next page.
    #[track_caller]
    pub fn click(&mut self, scope: &str, text: &str) {
        let target = element(&format!("{scope} :is(a, button)"), text);
        let centre = format!(
            "(it => it && (it.scrollIntoView({{block: 'center'}}), [...it.getClientRects()].map(r => [r.x + r.width / 2, r.y + r.height / 2])[0]))({target})"
        );
        // A live page may move the target from under the mouse. Such a click is swallowed, and repeated.
        self.evaluate(&format!("addEventListener('click', e => ({target})?.contains(e.target) || (e.preventDefault(), window.isLeft = false, window.missed = true), true)"));
        loop {
            let at = self.wait_for(&centre);
            self.evaluate("window.missed = false");
            self.navigate_by(|browser| {
                for kind in ["mousePressed", "mouseReleased"] {
                    let event =
                        json!({"type": kind, "x": at[0], "y": at[1], "button": "left", "clickCount": 1});
                    browser.call("Input.dispatchMouseEvent", &event);
                }
            });
            if self.evaluate("window.missed") != true {
                return;
            }
        }
    }

    /// Like [`Self::click`], using only the Tab and Enter keys.
    #[track_caller]
    pub fn tab_to_and_enter(&mut self, scope: &str, text: &str) {
        let target = element(&format!("{scope} :is(a, button)"), text);
        self.wait_for(&format!("!!{target}"));
        let is_reached = (0..200).any(|_| {
            self.press("Tab", 9, "");
            self.evaluate(&format!("document.activeElement == {target}")) == true
        });
        assert!(is_reached, "`{text}` cannot be reached by keyboard");
        self.navigate_by(|browser| browser.press("Enter", 13, "\r"));
    }

    fn press(&mut self, key: &str, code: u8, text: &str) {
        for kind in ["keyDown", "keyUp"] {
            self.call(
                "Input.dispatchKeyEvent",
                &json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text}),
            );
        }
    }

    /// Replaces the text of the form's field with this name.
    #[track_caller]
    pub fn fill(&mut self, name: &str, text: &str) {
        self.wait_for(&format!(
            "(it => it && (it.focus(), it.select(), true))(document.getElementsByName({name:?})[0])"
        ));
        self.call("Input.insertText", &json!({"text": text}));
    }

    /// Sets the window's width in pixels, and its colour scheme: `light` or `dark`.
    pub fn set_screen(&mut self, width: u32, scheme: &str) {
        let size = json!({"width": width, "height": 700, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", &size);
        self.call(
            "Emulation.setEmulatedMedia",
            &json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
        );
    }

    /// The whole page as a PNG file.
    pub fn screenshot(&mut self) -> Vec<u8> {
        let shot = self.call("Page.captureScreenshot", &json!({"captureBeyondViewport": true}));
        base64::engine::general_purpose::STANDARD
            .decode(shot["data"].as_str().unwrap_or_default())
            .unwrap_or_default()
    }
}

/// Returns JavaScript that finds the first visible element that matches `selector` and contains `text`.
fn element(selector: &str, text: &str) -> String {
    format!(
        "[...document.querySelectorAll({selector:?})].find(it => it.checkVisibility() && it.innerText.includes({text:?}))"
    )
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
