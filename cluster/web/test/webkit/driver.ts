// Drives WebKitGTK, which Puppeteer cannot, through Selenium and WebKitWebDriver. WebKit and WebKitPage have those methods of
// Puppeteer's Browser and Page that our tests use, so the same tests run in all browsers. browser.py is the browser.
//
// WebDriver runs one command at a time, in one current window. So commands take turns, and none waits for a page's promise.
import { EventEmitter } from "node:events";
import { setTimeout } from "node:timers/promises";

import { Builder, By, Key, type WebDriver, type WebElement } from "selenium-webdriver";

import { eventually, reserve } from "../cluster.js";
import { browserProgram, Display, persistent, withStorageApi } from "./display.js";

export interface WebKitOptions {
  /** Such a window keeps its data in memory, stores no Blob, and has no private files. */
  isPrivate?: boolean;
  /** Pages lack `navigator.storage`, as in Debian's build. */
  lacksStorageApi?: boolean;
}

/** Runs commands while a page's window is the current one. */
type InWindow = <T>(commands: (driver: WebDriver) => Promise<T>) => Promise<T>;

const keys: Record<string, string> = { Backspace: Key.BACK_SPACE, Control: Key.CONTROL, Enter: Key.ENTER };

export class WebKit {
  readonly #display: Display;
  #driver!: WebDriver;
  /** The window that the session has begun with. It stays open, because a session ends with its last window. */
  #firstWindow = "";
  #turn: Promise<unknown> = Promise.resolve();

  static async start(options: WebKitOptions = {}): Promise<WebKit> {
    const address = await reserve();
    const browser = new WebKit(address);
    try {
      await browser.#connect(address, options);
      return browser;
    } catch (error) {
      await browser.close();
      throw error;
    }
  }

  private constructor(address: string) {
    this.#display = new Display("WebKitWebDriver", `--port=${new URL(`http://${address}`).port}`);
    this.#display.child.stdout.resume();
  }

  async #connect(address: string, { isPrivate, lacksStorageApi }: WebKitOptions): Promise<void> {
    const args = [...(isPrivate ? [] : [persistent]), ...(lacksStorageApi ? [] : [withStorageApi])];
    const capabilities = { browserName: "WebKit", "webkitgtk:browserOptions": { binary: browserProgram, args } };
    await eventually(() => fetch(`http://${address}/status`));
    this.#driver = await new Builder()
      .disableEnvironmentOverrides()
      .usingServer(`http://${address}`)
      .withCapabilities(capabilities)
      .build();
    await this.#driver.manage().setTimeouts({ script: 120_000, pageLoad: 120_000 });
    this.#firstWindow = await this.#driver.getWindowHandle();
  }

  async newPage(): Promise<WebKitPage> {
    const window = await this.#inWindow(this.#firstWindow, async (driver) => {
      await driver.switchTo().newWindow("window");
      await driver.wait(() => driver.executeScript("return globalThis.uncaught !== undefined"), 120_000); // about:blank has loaded.
      return driver.getWindowHandle();
    });
    return new WebKitPage((commands) => this.#inWindow(window, commands));
  }

  #inWindow<T>(window: string, commands: (driver: WebDriver) => Promise<T>): Promise<T> {
    const result = this.#turn.then(async () => {
      await this.#driver.switchTo().window(window);
      return commands(this.#driver);
    });
    this.#turn = result.catch(() => undefined);
    return result;
  }

  close(): Promise<void> {
    return this.#display.close();
  }
}

/** Returns an expression that calls a script in a page. Its value is a promise of the JSON that `valueOf` reads. */
export function outcomeOf(script: (...args: never) => unknown, args: unknown[]): string {
  const run = `async () => JSON.stringify({ value: await (${String(script)})(...${JSON.stringify(args)}) })`;
  return `(${run})().catch((error) => JSON.stringify({ error: String(error) }))`;
}

/** Returns what a script has returned, or throws what it has thrown. */
export function valueOf(outcome: string): unknown {
  const { value, error } = JSON.parse(outcome) as { value?: unknown; error?: string };
  if (error !== undefined) throw new Error(error);
  return value;
}

export class WebKitPage extends EventEmitter {
  readonly #inWindow: InWindow;
  #isClosed = false;
  #lastScript = 0;
  /** The modifier that `keyboard.down` holds. */
  #modifier = "";

  constructor(inWindow: InWindow) {
    super();
    this.#inWindow = inWindow;
  }

  goto(url: string): Promise<void> {
    return this.#navigate((driver) => driver.get(url));
  }

  reload(): Promise<void> {
    return this.#navigate((driver) => driver.navigate().refresh());
  }

  goBack(): Promise<void> {
    return this.#navigate((driver) => driver.navigate().back());
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.#leave((driver) => driver.close());
  }

  isClosed(): boolean {
    return this.#isClosed;
  }

  /** Waits for the next document, because the driver sometimes returns before that has loaded. */
  #navigate(command: (driver: WebDriver) => Promise<void>): Promise<void> {
    return this.#leave(async (driver) => {
      const last = await driver.executeScript<number>("return (document.serial ??= Math.random())");
      await command(driver);
      await driver.wait(() => driver.executeScript(`return document.serial !== ${last} && document.readyState === "complete"`), 120_000);
    });
  }

  /** Reports what the page has thrown, and then runs commands that end it. */
  #leave(commands: (driver: WebDriver) => Promise<void>): Promise<void> {
    return this.#inWindow(async (driver) => {
      for (const error of await driver.executeScript<string[]>("return globalThis.uncaught?.splice(0) ?? []"))
        this.emit("pageerror", error);
      await commands(driver);
    });
  }

  /** Arguments and results go as JSON. */
  async evaluate<A extends unknown[], T>(script: (...args: A) => T, ...args: A): Promise<Awaited<T>> {
    const outcome = `globalThis.outcome${++this.#lastScript}`;
    const begin = `${outcome} = null; ${outcomeOf(script, args)}.then((json) => (${outcome} = json))`;
    const poll = `return ${outcome} === undefined ? '{"error": "The page was left"}' : ${outcome}`;

    await this.#inWindow((driver) => driver.executeScript(begin));
    for (let pause = 5; ; pause = Math.min(2 * pause, 200)) {
      const json = await this.#inWindow((driver) => driver.executeScript<string | null>(poll));
      if (json) return valueOf(json) as Awaited<T>;
      await setTimeout(pause);
    }
  }

  bringToFront(): Promise<void> {
    return this.#inWindow(() => Promise.resolve());
  }

  async waitForSelector(selector: string): Promise<void> {
    await eventually(() => this.#inWindow((driver) => driver.findElement(By.css(selector))));
  }

  click(selector: string): Promise<void> {
    return this.#withElement(selector, (element) => element.click());
  }

  /** For an input of files, the text is a path. */
  type(selector: string, text: string): Promise<void> {
    return this.#withElement(selector, (element) => element.sendKeys(text));
  }

  locator(selector: string): { fill(text: string): Promise<void> } {
    return { fill: (text) => this.#withElement(selector, (element) => element.clear().then(() => element.sendKeys(text))) };
  }

  async #withElement(selector: string, act: (element: WebElement) => Promise<void>): Promise<void> {
    await this.waitForSelector(selector);
    await this.#inWindow((driver) => act(driver.findElement(By.css(selector))));
  }

  readonly keyboard = {
    type: (text: string) => this.#inWindow((driver) => driver.actions().sendKeys(text).perform()),
    down: (key: string) => Promise.resolve(void (this.#modifier = keys[key] ?? key)),
    press: (key: string) =>
      this.#inWindow((driver) => {
        const actions = driver.actions();
        if (this.#modifier) actions.keyDown(this.#modifier);
        actions.sendKeys(keys[key] ?? key);
        if (this.#modifier) actions.keyUp(this.#modifier);
        return actions.perform();
      }),
  };

  /** Returns a PNG image in base 64. */
  screenshot(): Promise<string> {
    return this.#inWindow((driver) => driver.takeScreenshot());
  }
}
