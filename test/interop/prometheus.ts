// Queries readings with promtool, which uses the same Go client library as Grafana's backend.
import { deepEqual, match, rejects } from 'node:assert/strict';
import { run } from '../helpers/child.ts';
import { freshTopic, type InteropCase } from './case.ts';

export const promtoolQueries: InteropCase = {
  name: 'promtool query range, instant, series and labels read MQTT readings',
  needs: ['promtool'],
  async run({ adminPort }) {
    const url = `http://127.0.0.1:${adminPort}`;
    const name = freshTopic('readings');
    const topic = `${name}/7/temp`;
    const start = Math.floor(Date.now() / 60_000) * 60 - 600;
    for (const [seconds, celsius] of [
      [10, 20],
      [50, 23],
      [70, 21.5],
    ] as const) {
      const record = {
        key: topic,
        value: JSON.stringify({ celsius }),
        timestampMs: (start + seconds) * 1000,
      };
      const init = { method: 'POST', headers: { 'content-type': 'application/json' } };
      if (seconds === 10)
        await fetch(`${url}/api/v1/topics`, { ...init, body: JSON.stringify({ topic: name }) });
      const response = await fetch(`${url}/api/v1/topics/${name}/records`, {
        ...init,
        body: JSON.stringify(record),
      });
      if (!response.ok) throw new Error(await response.text());
    }
    const promtool = async (command: string, flags: string[], ...args: string[]) =>
      JSON.parse(
        String(
          await run('promtool', ['query', command, '-o', 'json', ...flags, `${url}/prometheus`, ...args]),
        ),
      );
    const range = [`--start=${start}`, `--end=${start + 120}`];
    const queryRange = (query: string) => promtool('range', [...range, '--step=1m'], query);
    const selector = `mqtt_value{topic=~"${name}/[^/]+/temp",field="celsius"}`;
    const labels = { field: 'celsius', topic };
    const named = { __name__: 'mqtt_value', ...labels };

    deepEqual(await queryRange(selector), [
      {
        metric: named,
        values: [
          [start + 60, '23'],
          [start + 120, '21.5'],
        ],
      },
    ]);
    deepEqual(await queryRange(`avg_over_time(${selector}[90s])`), [
      {
        metric: labels,
        values: [
          [start + 60, '21.5'],
          [start + 120, '22.25'],
        ],
      },
    ]);
    deepEqual(await promtool('instant', [`--time=${start + 30}`], selector), [
      { metric: named, value: [start + 30, '20'] },
    ]);
    deepEqual(await promtool('series', [...range, `--match=${selector}`]), [named]);
    deepEqual(await promtool('labels', [...range, `--match=${selector}`], 'topic'), [topic]);
    await rejects(queryRange(`irate(${selector}[5m])`), (error: Error) => {
      match(error.message, /bad_data: function "irate" is not supported/);
      return true;
    });
  },
};
