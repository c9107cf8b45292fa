// The topic tree with `mqtt.last_values`.
import { expect, it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false, '[mqtt]\nlast_values = true\n');
const ui = new Dashboard(site);

it('shows an old reading with its age after kill -9, and leads to a plot with dates', async () => {
  await site.api('topics', { topic: 'garden' });
  const timestampMs = Date.now() - 3.5 * 3_600_000;
  await site.api('topics/garden/records', { key: 'garden/soil', value: HTML, timestampMs });
  await site.api('topics/garden/records', { key: 'garden/meter', value: '1207' });
  await site.hub.kill();
  await site.start();
  await ui.open('mqtt', { root: 'garden' });
  await ui.sees(`soil ${HTML}`);
  await ui.sees('3 h ago');
  const drawn = await ui.page.evaluateHandle(() => {
    const texts: string[] = [];
    const { fillText } = CanvasRenderingContext2D.prototype;
    CanvasRenderingContext2D.prototype.fillText = function (text, ...position) {
      texts.push(text);
      fillText.call(this, text, ...position);
    };
    return texts;
  });
  await ui.click('meter');
  await ui.sees('garden/meter 1');
  await expect.poll(() => drawn.jsonValue()).toContainEqual(expect.stringMatching(/^\d{4}-\d\d-\d\d$/));
});
