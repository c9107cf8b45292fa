// Warns of a fleet that is about to outgrow the node's memory, and says how much it needs.
import type { AdminTarget } from '../http/target.ts';

const MIB = 1024 * 1024;
/** Only connections raise the problem, because devices that sleep or lie in a warehouse need little memory. */
const WARNING_SHARE = 0.8;
/** Fewer connections take too little memory to be the cause of a shortage. */
const CONNECTIONS_MIN = 500;
const ADVICE_STEP_MIB = 64;

export function fleetMemoryProblem({ hub, messaging }: AdminTarget): string | undefined {
  const { tls } = hub.memory.pressure;
  const { connections, places, limitBytes } = tls;
  if (connections < Math.max(CONNECTIONS_MIN, WARNING_SHARE * places)) return undefined;
  // Devices that share a login, or have certificates, are known only by their sessions.
  const knownCount = Math.max(hub.users.count, messaging?.sessions.count ?? 0);
  // A cluster must serve its fleet while one node is down.
  const nodeCount = Math.max(1, (hub.cluster.multiNode?.members().length ?? 0) - 1);
  const fleetSize = Math.max(connections, Math.ceil(knownCount / nodeCount));
  // Enough to end this problem.
  const advisedMiB =
    (Math.floor(tls.limitFor((fleetSize + 1) / WARNING_SHARE) / MIB / ADVICE_STEP_MIB) + 1) * ADVICE_STEP_MIB;
  return (
    `${connections} clients are connected over TLS, and about ${places} fit in ${Math.round(limitBytes / MIB)} MiB of memory. ` +
    `To connect ${fleetSize} at once with room to spare, give this node ${advisedMiB} MiB. ` +
    'Raise the memory of its machine, container or systemd unit, and server.memory_limit if that is set'
  );
}
