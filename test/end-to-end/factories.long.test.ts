// The edge recipe with two Sparkplug sites whose names and aliases collide, compared with a model at the centre.
import { expect, it, onTestFinished } from 'vitest';
import { SkippingClock } from '../helpers/clocks.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { INT32, INT64, sparkplug } from '../helpers/sparkplug.ts';
import { eventually } from '../helpers/wait.ts';
import { succeed } from '../src/backup/points/fixture.ts';
import { startReloadable } from '../src/lifecycle/reloadable-hub.ts';
import { bridgeTo, LISTENER, reaches } from './bridge-fixture.ts';

const MINUTE = 60_000;
const SITES = ['7', '8'];
const PRESS = (site, type) => `site/${site}/spBv1.0/hall/${type}/line/press`;
const LOST_SITES = 'last_over_time(mqtt_value{topic=~"site/(7|8)/bridge/state"}[7d]) == 0';

/** Every message that the machines have sent, and the values that hold now. */
class Model {
  readonly messages = [];
  readonly held = new Map(SITES.map((site) => [site, {}]));

  add(site, type, values) {
    this.messages.push({ site, type, values });
    this.held.set(site, type === 'DBIRTH' ? values : { ...this.held.get(site), ...values });
  }

  /** Sorted lines of the site, the metric and its value. */
  current() {
    return [...this.held]
      .flatMap(([site, values]) => Object.entries(values).map(([name, value]) => `${site} ${name} ${value}`))
      .filter((line) => !line.endsWith('null'))
      .sort();
  }

  samples(site, name) {
    return this.messages.flatMap((message) => (message.site === site ? (message.values[name] ?? []) : []));
  }
}

async function openSite(site, centre, clock, model) {
  const link = await startPoorLink(centre.portOf('mqtt'));
  onTestFinished(link.close);
  const recipe = `out = ["spBv1.0/#"]\nremote_prefix = "site/${site}/"\nstore_and_forward = true\nstate_topic = "bridge/state"\nkeepalive = "18h"`;
  const edge = await startReloadable(LISTENER + bridgeTo(link.port, recipe), { clock });
  const machine = await mqttJsOn(edge.portOf('mqtt'), 4, { keepalive: 0 });
  onTestFinished(() => machine.endAsync(true));
  let aliases = [];
  let bdSeq = -1;
  let sent = 0;
  /** At QoS 0, as the specification demands, so that consecutive messages share a millisecond. */
  const send = (topic, ...metrics) => {
    sent++;
    machine.publish(`spBv1.0/hall/${topic}`, sparkplug(...metrics));
  };
  const sequence = (value) => ({ name: 'bdSeq', type: INT64, value: BigInt(value) });
  return {
    link,
    stored: () => machine.publishAsync('local/marker', '', { qos: 1 }),
    forwarded: () => reaches(edge, { state: 'connected', sent }),
    birth(values) {
      aliases = Object.keys(values);
      send('NBIRTH/line', sequence(++bdSeq));
      send(
        'DBIRTH/line/press',
        ...aliases.map((name, alias) => ({ name, alias, type: INT32, value: values[name] })),
      );
      model.add(site, 'DBIRTH', values);
    },
    data(name, value, quality = undefined) {
      send('DDATA/line/press', { alias: aliases.indexOf(name), value, quality });
      model.add(site, 'DDATA', { [name]: quality === undefined ? value : null });
    },
    lateWill: () => send('NDEATH/line', sequence(bdSeq - 1)),
    death() {
      send('NDEATH/line', sequence(bdSeq));
      model.held.set(site, {});
    },
  };
}

it("gives the centre the machines' values through an outage, a rebirth and a death", async () => {
  const clock = new SkippingClock();
  const endpoint = await SinkEndpoint.start();
  onTestFinished(() => endpoint.close());
  const centre = await startReloadable(
    `${LISTENER}[topics]\npartitions = 5\n[[sink]]\nname = "all"\ntopics = ["site"]\nurl = "${endpoint.url}"\nmqtt = ["site/+/spBv1.0/+/+/+/+"]\ndecode = true\n`,
    { clock },
  );
  const model = new Model();
  const [seven, eight] = [
    await openSite('7', centre, clock, model),
    await openSite('8', centre, clock, model),
  ];
  const get = async (path, parameters) =>
    (await fetch(`${centre.adminUrl}${path}?${new URLSearchParams(parameters)}`)).json();
  const promql = async (query, timeMs = clock.now()) => {
    const { data } = await get('/prometheus/api/v1/query', { query, time: timeMs / 1000 });
    return data.result.map(
      ({ metric: { topic, field = '' }, value }) =>
        `${topic.split('/')[1]} ${field.replace('values.', '')} ${value[1]}`,
    );
  };
  const presses = (timeMs) => promql('mqtt_value{topic=~"site/.+/press"}', timeMs);
  const history = [];
  /** Lets twenty minutes pass, and remembers the model's values of that time. */
  const pause = async (...connected) => {
    await Promise.all([seven.stored(), eight.stored()]);
    await Promise.all(connected.map((site) => site.forwarded()));
    await clock.skip(20 * MINUTE);
    history.push({ timeMs: clock.now(), values: model.current() });
    await clock.skip(MINUTE);
  };

  seven.birth({ Temp: 95, Set: 65 });
  eight.birth({ Set: 70, Temp: -5 });
  seven.data('Temp', 24);
  eight.data('Temp', -3);
  await pause(seven, eight);
  expect([await presses(), await promql(LOST_SITES)]).toEqual([model.current(), []]);

  seven.link.isDown = true;
  seven.link.cut();
  await eventually(async () => expect(await promql(LOST_SITES)).toEqual(['7  0']));
  seven.data('Temp', 85);
  eight.data('Temp', 0, 0);
  await pause(eight);
  seven.birth({ Set: 60, Rpm: 900, Temp: 30 });
  seven.lateWill();
  seven.data('Temp', 31);
  eight.data('Temp', 90);
  await pause(eight);
  expect(await promql(LOST_SITES)).toEqual(['7  0']);

  seven.link.isDown = false;
  eight.data('Set', 71);
  eight.death();
  await pause(seven, eight);
  expect(await promql(LOST_SITES)).toEqual([]);
  expect(model.current()).toEqual(['7 Rpm 900', '7 Set 60', '7 Temp 31']);
  for (const { timeMs, values } of history) expect(await presses(timeMs)).toEqual(values);

  const { series, isPartial } = await get('/api/v1/series', {
    filter: PRESS('+', 'DDATA'),
    field: '*',
    from: '-1d',
    step: '5200w',
  });
  expect(isPartial).toBe(false);
  expect(series).toMatchObject(
    SITES.flatMap((site) =>
      ['Rpm', 'Set', 'Temp'].flatMap((name) => {
        const samples = model.samples(site, name);
        const [count, min, max] = [samples.length, Math.min(...samples), Math.max(...samples)];
        const points = [{ count, min, max, first: samples[0], last: samples.at(-1) }];
        return count === 0 ? [] : { topic: PRESS(site, 'DDATA'), field: `values.${name}`, points };
      }),
    ),
  );

  const line = (topic, values) => `${topic} ${JSON.stringify(values)}`;
  const expected = (messages) =>
    messages.map(({ site, type, values }) => line(PRESS(site, type), values)).sort();
  const output = await succeed(`consume site --where values.Temp<25 --decode --admin ${centre.adminUrl}`);
  const cold = output
    .trim()
    .split('\n')
    .map((text) => JSON.parse(text));
  expect(cold.map(({ key, decodedValue }) => line(key, decodedValue.data.values)).sort()).toEqual(
    expected(model.messages.filter(({ values }) => (values.Temp ?? 25) < 25)),
  );

  await eventually(() => {
    // A request that a skip of the clock has timed out is repeated.
    const records = new Map(
      endpoint.records.map((record) => [`${record.partition} ${record.offset}`, record]),
    );
    expect([...records.values()].map(({ key, value }) => line(key, value.values)).sort()).toEqual(
      expected(model.messages),
    );
  });
});
