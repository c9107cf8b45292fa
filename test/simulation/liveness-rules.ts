// The rules that keep the cluster working around a node with a bad disk or link.
import type { SafetyRule } from './rules.ts';

const NODE = 'src/cluster/node.ts';
const HEALTH = 'src/cluster/membership/node-health.ts';
const HEARTBEATS = 'src/cluster/membership/heartbeats.ts';
const ELECTION = 'src/cluster/controller/election.ts';
const ISR_CHANGES = 'src/cluster/replication/isr-changes.ts';

export const LIVENESS_RULES: Readonly<Record<string, SafetyRule>> = {
  'full-disk-is-reported': {
    faults: ['full-disk'],
    edits: [[HEALTH, 'if (store.isDiskSpaceLow)', 'if (false)']],
  },
  'stalled-disk-is-reported': {
    faults: ['hung-disk'],
    edits: [[HEALTH, 'this.#checkDisk();', '']],
  },
  'cut-link-is-reported': {
    faults: ['cut-link'],
    edits: [[HEALTH, 'this.#checkLinks();', '']],
  },
  'successor-is-healthier': {
    schedule: 'every-disk-full',
    edits: [[ELECTION, 'successor) < impairmentOf', 'successor) <= impairmentOf']],
  },
  'isolated-leader-stays': {
    schedule: 'shrinking-isr',
    edits: [[ELECTION, "if (conditionsOf(membership, leader).includes('isolated')) return false;", '']],
  },
  'preferred-leader-is-healthy': {
    schedule: 'every-disk-full',
    edits: [[ELECTION, 'impairmentOf(membership, preferred) > 0', 'false']],
  },
  'impaired-follower-leaves-isr': {
    schedule: 'lasting-crawling-disk',
    edits: [[ISR_CHANGES, 'if (isImpaired(leader))', 'if (true)']],
  },
  'full-follower-gets-no-batches': {
    schedule: 'full-follower-deletes-records',
    edits: [['src/cluster/replication/leader-stream.ts', 'this.#leader.isFull(this.#follower)', 'false']],
  },
  'ready-needs-a-peer': {
    faults: ['peer-isolation'],
    edits: [[NODE, 'if (!this.#heartbeats.hasContact)', 'if (false)']],
  },
  'evictor-has-heard-a-peer': {
    schedule: 'cut-link-between-two-nodes',
    edits: [[HEARTBEATS, '|| !this.#hasJoined) return;', ') return;']],
  },
  'evicted-node-is-told': {
    schedule: 'two-nodes-lose-etcd',
    edits: [[HEARTBEATS, 'if (isEvicted && isCurrent())', 'if (false)']],
  },
  'etcd-outage-keeps-cache': {
    schedule: 'lasting-etcd-outage',
    edits: [[NODE, 'return !this.#mayLead(heard.length * 2 > live.length ? heard : live);', 'return true;']],
  },
};
