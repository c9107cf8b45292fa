import axe from 'axe-core';
import type { Page } from 'playwright-core';

/** One line for each axe-core rule that a dashboard page breaks, with the first element that does. */
export async function accessibilityViolations(page: Page): Promise<string[]> {
  if ((await page.locator('main').count()) === 0) return [];
  if (!(await page.evaluate('"axe" in window'))) await page.evaluate(axe.source);
  const { violations } = await page.evaluate<axe.AxeResults>(
    'axe.run({ resultTypes: ["violations"], preload: false })',
  );
  return violations.map(({ id, nodes: [node] }) => `${id}: ${node!.html} ${node!.any[0]?.message ?? ''}`);
}
