// The cost to producers of a sink whose target drops every connection, beside a hub without a sink.
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import type { Probe } from './probe.ts';
import { compare, WORKLOADS } from './security-scenarios.ts';

export const deadSinkScenarios = WORKLOADS.filter(({ prepare }) => prepare === undefined).map(
  (workload): Probe => ({
    name: `Dead sink, ${workload.name}`,
    metric: workload.metric,
    targets: [{ against: 'no sink', metric: workload.metric, atLeast: 0.95 }],
    async open(bench) {
      let attempts = 0;
      const target = createServer((socket) => {
        attempts++;
        socket.destroy();
      }).unref();
      await once(target.listen(0, '127.0.0.1'), 'listening');
      const { port } = target.address() as AddressInfo;
      const sections = `[[sink]]\nname = "dead"\ntopics = ["*"]\nurl = "http://127.0.0.1:${port}"\n`;
      const { runners, close } = await compare(bench, workload, { 'no sink': {}, hub: { sections } });
      return {
        runners,
        async close() {
          await close();
          target.close();
          if (attempts === 0) throw new Error('the sink never tried its target, so nothing was measured');
        },
      };
    },
  }),
);
