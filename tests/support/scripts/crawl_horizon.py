"""Log in to Horizon with Chromium, and open each panel in its menus.

Standard input is a JSON object with ``url``, ``user`` and ``password``. The output has ``panels`` and ``errors``.
"""

import json
import sys
import time
from urllib.parse import urlsplit

from selenium import webdriver
from selenium.common.exceptions import TimeoutException
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.support.expected_conditions import staleness_of
from selenium.webdriver.support.wait import WebDriverWait

TIMEOUT = 120
IS_IDLE = """
const injector = window.angular && angular.element(document.body).injector();
return document.readyState == 'complete' && !window.jQuery?.active && !injector?.get('$http').pendingRequests.length;
"""


def select(browser, selector, attribute):
    """Return *attribute* of each element that matches the CSS *selector*."""
    script = "return Array.from(document.querySelectorAll(arguments[0]), element => element[arguments[1]])"
    return browser.execute_script(script, selector, attribute)


def page_errors(browser):
    """Wait until the page's scripts have loaded their data, and yield what went wrong."""
    try:
        # One response often leads to the next request.
        for _ in range(2):
            time.sleep(0.2)
            WebDriverWait(browser, TIMEOUT, 0.2).until(lambda _: browser.execute_script(IS_IDLE))
    except TimeoutException:
        yield f"still loading after {TIMEOUT} s"
    if not select(browser, "#sidebar-accordion", "id"):
        yield f"{browser.current_url} has no menu: {select(browser, 'body', 'innerText')[0][:300]!r}"
    for text in select(browser, ".messages .alert-danger, .messages .alert-warning", "textContent"):
        yield " ".join(text.split())
    for entry in browser.get_log("browser"):
        if entry["source"] in ("network", "javascript") and "/favicon.ico" not in entry["message"]:
            yield entry["message"][:300]


def crawl(browser, url, user, password):
    """Return the report."""
    browser.get(url)
    browser.find_element(By.NAME, "username").send_keys(user)
    field = browser.find_element(By.NAME, "password")
    field.send_keys(f"{password}\n")
    WebDriverWait(browser, TIMEOUT).until(staleness_of(field))
    errors = [f"after the login: {error}" for error in page_errors(browser)]
    panels = []
    while True:
        # The panels of the user's settings appear in the menu only on their own pages.
        paths = select(browser, "a.openstack-panel, .navbar a[href$='/settings/']:not([href*='?'])", "pathname")
        offered = [path.removeprefix(urlsplit(url).path).strip("/") for path in paths]
        new = [panel for panel in dict.fromkeys(offered) if panel not in panels]
        if not new:
            return {"panels": panels, "errors": errors}
        for panel in sorted(new, key=lambda name: name == "settings"):
            panels.append(panel)
            browser.get(f"{url}{panel}/")
            errors += [f"{panel}: {error}" for error in page_errors(browser)]


def main():
    options = webdriver.ChromeOptions()
    for name in ("headless", "no-sandbox", "disable-gpu", "disable-background-networking", "disable-component-update"):
        options.add_argument(f"--{name}")
    options.accept_insecure_certs = True
    options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
    with webdriver.Chrome(options=options, service=Service("/usr/bin/chromedriver")) as browser:
        report = crawl(browser, **json.load(sys.stdin))
    print(json.dumps(report))


if __name__ == "__main__":
    main()
