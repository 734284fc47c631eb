#!/usr/bin/python3
"""A browser of WebKitGTK for WebKitWebDriver. Under WebDriver, WebKitGTK's own MiniBrowser has only private windows."""

import argparse
import json
import sys

import gi

gi.require_version("Gtk", "3.0")
gi.require_version("WebKit2", "4.1")
from gi.repository import GLib, Gtk, WebKit2

# Safari has these, and WebKitGTK has them switched off.
STORAGE_FEATURES = {"StorageAPI", "FileSystem", "FileSystemWritableStream", "AccessHandle"}

# WebDriver reports no errors of pages, so driver.ts collects them from this list.
NOTE_ERRORS = """
globalThis.uncaught = [];
addEventListener("error", ({ message }) => uncaught.push(message));
addEventListener("unhandledrejection", ({ reason }) => uncaught.push(String(reason)));
"""

parser = argparse.ArgumentParser()
parser.add_argument("--persistent", action="store_true", help="keep data in the home directory; without it, windows are private")
parser.add_argument("--storage-api", action="store_true", help="give pages navigator.storage")
parser.add_argument("--url", help="show this page without WebDriver, and run the scripts on standard input in it (plain.ts)")
options = parser.parse_args()

data = WebKit2.WebsiteDataManager() if options.persistent else WebKit2.WebsiteDataManager.new_ephemeral()
data.set_network_proxy_settings(WebKit2.NetworkProxyMode.NO_PROXY, None)
context = WebKit2.WebContext(website_data_manager=data)

settings = WebKit2.Settings(hardware_acceleration_policy=WebKit2.HardwareAccelerationPolicy.NEVER)
features = WebKit2.Settings.get_all_features()
for feature in map(features.get, range(features.get_length())):
    if feature.get_identifier() in STORAGE_FEATURES:
        settings.set_feature_enabled(feature, options.storage_api)


def open_window(url):
    scripts = WebKit2.UserContentManager()
    scripts.add_script(WebKit2.UserScript(NOTE_ERRORS, WebKit2.UserContentInjectedFrames.TOP_FRAME, WebKit2.UserScriptInjectionTime.START))
    view = WebKit2.WebView(web_context=context, settings=settings, user_content_manager=scripts, is_controlled_by_automation=not options.url)
    window = Gtk.Window(default_width=900, default_height=640, child=view)
    view.connect("close", lambda _: window.destroy())
    window.show_all()
    view.load_uri(url)
    return view


def begin_session(_context, session):
    application = WebKit2.ApplicationInfo()
    application.set_name("WebKit")
    session.set_application_info(application)
    session.connect("create-web-view", lambda _: open_window("about:blank"))


def run_script(_input, _condition, view):
    def print_outcome(_view, result):
        try:
            outcome = view.call_async_javascript_function_finish(result).to_string()
        except GLib.Error as error:
            outcome = json.dumps({"error": error.message})
        print("outcome", outcome, flush=True)

    view.call_async_javascript_function(json.loads(sys.stdin.readline()), -1, None, None, None, None, print_outcome)
    return GLib.SOURCE_CONTINUE


def read_scripts_once_loaded(view, event):
    if event == WebKit2.LoadEvent.FINISHED:
        view.disconnect_by_func(read_scripts_once_loaded)
        GLib.io_add_watch(sys.stdin, GLib.PRIORITY_DEFAULT, GLib.IO_IN, run_script, view)


if options.url:
    open_window(options.url).connect("load-changed", read_scripts_once_loaded)
else:
    context.set_automation_allowed(True)
    context.connect("automation-started", begin_session)
Gtk.main()
