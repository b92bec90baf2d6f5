"""Runs on the workstation: log in to Horizon with Chromium, wait for /tmp/continue, and print the instance list.

The address that served the login is written to /tmp/address.
"""

import json
import os
import time
from pathlib import Path

import yaml
from selenium import webdriver
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.support.wait import WebDriverWait

URL = "https://dashboard.cloud.test/horizon"

auth = yaml.safe_load(Path("/etc/openstack/clouds.yaml").read_text())["clouds"]["demo"]["auth"]
options = webdriver.ChromeOptions()
for argument in ("--headless", "--disable-gpu", "--disable-background-networking", "--disable-component-update"):
    options.add_argument(argument)
options.accept_insecure_certs = True
if os.geteuid() == 0:
    options.add_argument("--no-sandbox")
options.set_capability("goog:loggingPrefs", {"performance": "ALL"})
with webdriver.Chrome(options=options, service=Service("/usr/bin/chromedriver")) as browser:
    browser.get(f"{URL}/auth/login/")
    browser.find_element(By.NAME, "username").send_keys(auth["username"])
    browser.find_element(By.NAME, "password").send_keys(auth["password"] + "\n")
    WebDriverWait(browser, 120).until(lambda _: "/auth/login" not in browser.current_url)
    events = (json.loads(entry["message"])["message"]["params"] for entry in browser.get_log("performance"))
    pages = [event["response"] for event in events if event.get("type") == "Document" and "response" in event]
    Path("/tmp/address.new").write_text(pages[-1]["remoteIPAddress"])
    Path("/tmp/address.new").rename("/tmp/address")
    while not Path("/tmp/continue").exists():
        time.sleep(0.2)
    browser.get(f"{URL}/project/instances/")
    print(browser.current_url, browser.find_element(By.TAG_NAME, "body").text)
