// Drives the dashboard by its labels. Every test also fails on a script error, a CSP violation or injected markup.
import { buffer } from 'node:stream/consumers';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, inject } from 'vitest';
import { accessibilityViolations } from './accessibility.ts';
import { launchChromium } from './chromium.ts';
import { PASSWORD, type Site } from './site.ts';

/** Markup that is also a valid client ID, MQTT topic level and user name. */
export const HTML = `"'><img class=injected src=x onerror=alert(1)>&amp;`;

type ServedSite = Pick<Site, 'start' | 'close'> & { readonly hub: { readonly adminUrl: string } };

export class Dashboard {
  readonly #site: ServedSite;
  page!: Page;

  /** Registers the hooks that start and stop the hub and the browser. */
  constructor(site: ServedSite) {
    this.#site = site;
    const faults: string[] = [];
    let browser: Browser;
    beforeAll(async () => {
      expect(inject('buildError')).toBe('');
      await site.start();
      browser = await launchChromium();
      this.page = await browser.newPage({ reducedMotion: 'reduce' });
      this.page.setDefaultTimeout(15_000);
      this.page.on('pageerror', (error) => faults.push(String(error)));
      this.page.on('console', (message) => {
        if (message.type() === 'error' && !message.text().startsWith('Failed to load resource'))
          faults.push(message.text());
      });
    });
    afterEach(async () => {
      expect(faults.splice(0)).toEqual([]);
      expect(await this.page.locator('.injected').count()).toBe(0);
      if (process.env['POLYLOG_ACCESSIBILITY']) expect(await accessibilityViolations(this.page)).toEqual([]);
    });
    afterAll(async () => {
      await browser?.close();
      await site.close();
    });
  }

  /** The topmost dialog, or else the page. */
  get scope(): Locator {
    return this.page.locator('body, dialog[open]').last();
  }

  async open(screen: string, params: Record<string, string> = {}): Promise<void> {
    await this.page.goto(`${this.#site.hub.adminUrl}/#/${screen}?${new URLSearchParams(params)}`);
  }

  async signIn(user: string, password = PASSWORD): Promise<void> {
    await this.fill({ User: user, Password: password });
    await this.click('Sign in');
  }

  card(name: string): Locator {
    return this.page.getByRole('region', { name, exact: true });
  }

  row(text: string): Locator {
    return this.scope.locator('tbody tr').filter({ has: this.page.getByText(text, { exact: true }) });
  }

  async click(name: string, within = this.scope): Promise<void> {
    await within
      .getByRole('button', { name, exact: true })
      .or(within.getByRole('link', { name, exact: true }))
      .click();
  }

  /** Opens a dialog, and waits for its question. */
  async ask(name: string, within = this.scope): Promise<void> {
    await this.click(name, within);
    await this.page.locator('dialog form').waitFor();
  }

  /** Clicks a dialog's button and waits for the dialog to close. */
  async confirm(name: string): Promise<void> {
    await this.click(name, this.page.locator('dialog'));
    await this.page.locator('dialog').waitFor({ state: 'detached' });
  }

  async fill(fields: Record<string, string | true>): Promise<void> {
    for (const [label, value] of Object.entries(fields)) {
      const control = this.scope
        .getByLabel(label, { exact: true })
        .and(this.page.locator('input, select, textarea'));
      if (value === true) await control.check();
      else if ((await control.evaluate((element) => element.tagName)) === 'SELECT')
        await control.selectOption(value);
      else await control.fill(value);
    }
  }

  /** Waits for the text, ignoring differences in whitespace. */
  async sees(text: string, within = this.scope): Promise<void> {
    await expect
      .poll(async () => (await within.allInnerTexts()).join(' ').replace(/\s+/g, ' '))
      .toContain(text);
  }

  async seesBeside(label: string, message: string): Promise<void> {
    await this.sees(
      message,
      this.scope.locator('.field', { has: this.page.getByLabel(label, { exact: true }) }),
    );
  }

  /** Waits until a table column, counted from 1, has exactly these cells. */
  async seesColumn(column: number, cells: readonly string[], within = this.scope): Promise<void> {
    await expect
      .poll(async () =>
        (await within.locator(`td:nth-child(${column})`).allInnerTexts()).map((cell) => cell.trim()),
      )
      .toEqual(cells);
  }

  async download(name: string): Promise<Buffer> {
    const [download] = await Promise.all([this.page.waitForEvent('download'), this.click(name)]);
    return buffer(await download.createReadStream());
  }
}
