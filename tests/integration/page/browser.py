"""Drives a real Chromium as a user would: finds elements by their visible text, and uses the mouse and keyboard.

WebDriver is JSON over HTTP, so the standard library is sufficient. Each step waits until it can be performed.
"""
import base64
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import urllib.error
import urllib.request

from harness import TIMEOUT, eventually, fetch, free_port

ENTER, ESCAPE, DOWN, END, BACKSPACE, CONTROL = "\ue007", "\ue00c", "\ue015", "\ue010", "\ue003", "\ue009"
FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars",
         "--disable-lcd-text",
         "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup"]  # hidden pages that double the time to start
NAVIGATION_ERRORS = "script timeout|navigat|unloaded|context|belong to the document"
NOVNC_ERRORS = r'/novnc\.js \S+ "(Failed when connecting: Connection closed|Disconnection timed out)'
# Finds a visible, enabled element by its label. If a dialog is open, searches only that dialog.
FIND = """
    const [selector, text] = arguments, root = document.querySelector('dialog[open]') ?? document;
    const name = e => (e.getAttribute('aria-label') ?? e.labels?.[0]?.innerText ?? e.innerText).split('\\n')[0].trim();
    return [...root.querySelectorAll(selector)].find(e => e.checkVisibility() && !e.disabled && name(e) === text);
"""


class WebDriverError(AssertionError):
    """The browser could not perform a step."""


def unless_navigating(read):
    """Returns `read()`, or None if the browser left the page meanwhile. chromedriver may report that as a timeout."""
    try:
        return read()
    except WebDriverError as error:
        if not re.search(NAVIGATION_ERRORS, str(error), re.IGNORECASE):
            raise
        return None


class Browser:
    def __init__(self, directory):
        address = f"127.0.0.1:{free_port()}"
        # Not in `directory`, whose path may be too long for Chromium's socket.
        self.temporary = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        homes = dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"), str(directory))
        self.driver = subprocess.Popen(
            ["chromedriver", "--port=" + address.split(":")[1]], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
            env={**os.environ, **homes, "TMPDIR": self.temporary.name}, start_new_session=True)
        self.url = f"http://{address}"
        flags = [*FLAGS, f"--user-data-dir={directory}/profile"] + ["--no-sandbox"] * (os.geteuid() == 0)
        options = {"goog:chromeOptions": {"args": flags, "binary": shutil.which("chromium")},
                   "goog:loggingPrefs": {"browser": "ALL"}, "acceptInsecureCerts": True}
        try:
            eventually("chromedriver responds", lambda: fetch(address, "/status")[0] == 200)
            self.url += "/session/" + self.call("/session", {"capabilities": {"alwaysMatch": options}})["sessionId"]
        except BaseException:
            self.end()
            raise

    def end(self):
        os.killpg(self.driver.pid, signal.SIGKILL)
        self.driver.wait()
        self.temporary.cleanup()

    def call(self, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=2 * TIMEOUT) as response:
                return json.load(response)["value"]
        except urllib.error.HTTPError as error:
            with error:
                raise WebDriverError(json.load(error)["value"]["message"]) from None

    def devtools(self, command, **values):
        return self.call("/goog/cdp/execute", {"cmd": command, "params": values})

    def run(self, script, *values):
        return self.call("/execute/sync", {"script": script, "args": values})

    def screen(self, width, height, dark=False):
        self.width = width
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1,
                      mobile=width < 600)
        self.devtools("Emulation.setEmulatedMedia", features=[
            {"name": "prefers-color-scheme", "value": "dark" if dark else "light"},
            {"name": "prefers-reduced-motion", "value": "reduce"}])

    def go(self, url):
        self.call("/url", {"url": url})

    def text(self, selector="body"):
        """Returns the visible text of the matching elements, with each run of whitespace reduced to one space."""
        texts = self.run("return [...document.querySelectorAll(arguments[0])].map(e => e.innerText)", selector)
        return " ".join(" ".join(texts).split())

    def count(self, selector):
        return self.run("return document.querySelectorAll(arguments[0]).length", selector)

    def sees(self, pattern, selector="body"):
        """Waits until the text of the matching elements contains the regular expression, and returns the match."""
        return eventually(lambda: f"{selector} matches {pattern!r}; its text is {self.text(selector)!r}",
                          lambda: unless_navigating(lambda: re.search(pattern, self.text(selector))))

    def find(self, selector, text):
        element = eventually(lambda: f"{text!r} is visible and enabled; the page shows {self.text()!r}",
                             lambda: unless_navigating(lambda: self.run(FIND, selector, text)))
        return "/element/" + next(iter(element.values()))

    def click(self, text, selector="a, button, summary, input"):
        def clicked():
            try:
                return self.call(self.find(selector, text) + "/click", {}) is None
            except WebDriverError as error:  # retry if a notification covers the element, or a redraw replaced it
                if not re.search("click intercepted|stale element", str(error)):
                    raise
                return False

        eventually(f"{text!r} can be clicked", clicked)

    def fill(self, label, text):
        """Replaces the contents of a field."""
        self.call(self.find("input, textarea, select", label) + "/value", {"text": CONTROL + "a" + CONTROL + text})

    def value(self, label):
        return self.call(self.find("input, textarea, select", label) + "/property/value")

    def choose(self, label, value):
        """Selects an option, once the list has it."""
        def chosen():
            options = self.call(self.find("select", label) + "/elements", {"using": "tag name", "value": "option"})
            for option in ("/element/" + next(iter(one.values())) for one in options):
                if self.call(option + "/property/value") == value:
                    return self.call(option + "/click", {}) is None
            return False

        eventually(f"{label} offers {value!r}", chosen)

    def choose_file(self, label, file):
        self.call(self.find("input", label) + "/value", {"text": str(file)})

    def fits_width(self):
        """Returns True if the page does not overflow horizontally."""
        return self.run("return document.documentElement.scrollWidth <= arguments[0]", self.width)

    def keys(self, text, holding=None):
        steps = [{"type": kind, "value": key} for key in text for kind in ("keyDown", "keyUp")]
        if holding:
            steps = [{"type": "keyDown", "value": holding}, *steps, {"type": "keyUp", "value": holding}]
        self.call("/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": steps}]})

    def screenshot(self, path):
        path.write_bytes(base64.b64decode(self.call("/screenshot")))

    def console_errors(self):
        """Returns the errors in the browser console since the last call, except for failed network requests.

        noVNC logs its own, when the screen of a VM is open while that starts or stops, or its node dies.
        """
        return [entry["message"] for entry in self.call("/se/log", {"type": "browser"})
                if entry["level"] == "SEVERE" and entry["source"] != "network"
                and not re.search(NOVNC_ERRORS, entry["message"])]
