// `npm run docs:pictures [-- DIRECTORY [light|dark]]`: retakes the manual's pictures from the demo.
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { launchChromium } from '../browser/chromium.ts';
import { Child } from '../helpers/child.ts';
import { DEMO_ARGUMENTS, demoUrl } from '../helpers/demo.ts';

/** `text` appears when the screen has loaded. The Overview is last, so that its charts have time to fill. */
const PICTURES = [
  { name: 'plot', page: 'plots?filter=plant/%2B/temp&from=-24h', height: 780, text: 'plant/6/temp' },
  { name: 'devices', page: 'devices', height: 900, text: 'yard-sensor' },
  { name: 'record', page: 'records?topic=jobs&record=0:1', height: 760, text: 'MQTT message' },
  { name: 'overview', page: 'overview', height: 850, text: 'analytics', waitMs: 45_000 },
];

const [directory = 'docs/images', colorScheme = 'light'] = process.argv.slice(2);
const demo = new Child(process.execPath, DEMO_ARGUMENTS, { timeoutMs: 300_000 });
const browser = await launchChromium();
try {
  const url = await demoUrl(demo);
  const page = await browser.newPage({ colorScheme, reducedMotion: 'reduce' });
  for (const { name, page: route, height, text, waitMs = 0 } of PICTURES) {
    await sleep(waitMs);
    await page.setViewportSize({ width: 1340, height });
    await page.goto(`${url}#/${route}`);
    await page.getByText(text).first().waitFor();
    await page.locator('.loading, [aria-label$=progress]').first().waitFor({ state: 'detached' });
    await page.screenshot({ path: join(directory, `dashboard-${name}.png`) });
  }
} finally {
  await browser.close();
  demo.kill('SIGTERM');
  await demo.finished;
}
