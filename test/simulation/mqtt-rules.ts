// The safety rules of MQTT in a cluster, grouped by the check that fails without them.

const COORDINATOR = 'protocols/mqtt/server/cluster/sessions/coordinator.ts';

export const MQTT_RULES = {
  // Lost messages
  'qos1-in-flight-is-stored': {
    schedule: 'lost-delivery',
    edits: [
      [
        'protocols/mqtt/delivery/durable/durable-session.ts',
        'if (position === undefined) continue;',
        "if (position === undefined || awaited === 'puback') continue;",
      ],
    ],
  },
  'scan-skips-released-publishes': {
    workload: 'mqtt-messages',
    faults: ['crash'],
    edits: [
      ['protocols/mqtt/sessions/persistence/received-state.ts', 'number >= firstNumber &&', ''],
      [
        'protocols/mqtt/server/cluster/sessions/publish-scanner.ts',
        'readRanges(partition, pass.fromOffset,',
        'readRanges(partition, 0,',
      ],
    ],
  },
  'subscription-starts-at-known-end': {
    schedule: 'subscription-at-evicted-leader',
    edits: [['protocols/mqtt/delivery/dispatch/dispatcher.ts', '!hasKnownEnd &&', '']],
  },
  'leaderless-subscription-keeps-recent-records': {
    schedule: 'subscription-without-known-end',
    edits: [['protocols/mqtt/delivery/dispatch/leaderless-start.ts', '|| isRecent', '']],
  },
  'stored-retained-publish-waits': {
    schedule: 'cold-start-with-late-retained-table',
    edits: [
      [
        'protocols/mqtt/sessions/publish/publish-flow.ts',
        'confirm !== undefined && publish.qos === 1',
        'false',
      ],
    ],
  },
  'retained-read-waits-for-leader': {
    schedule: 'closed-retained-log',
    edits: [['protocols/mqtt/delivery/retained/retained-delivery.ts', '!isStateClosed(error)', 'true']],
  },
  'retained-read-gives-up': {
    schedule: 'leaderless-retained-log',
    edits: [
      ['protocols/mqtt/delivery/retained/retained-delivery.ts', 'clock.monotonic() >= deadlineMs', 'false'],
    ],
  },
  'retained-publish-waits-for-leader': {
    schedule: 'closed-source-log',
    edits: [['protocols/mqtt/delivery/retained/tailer.ts', "refusal === 'not-leader'", 'false']],
  },
  'shared-leases-are-reassigned': {
    workload: 'mqtt-shared',
    faults: ['crash'],
    edits: [['protocols/mqtt/delivery/share/share-group.ts', 'this.requeue(member.leases());', '']],
  },
  'unsubscribe-waits-for-delivery': {
    schedule: 'early-unsubscribe',
    edits: [
      ['protocols/mqtt/server/cluster/sessions/cluster-sessions.ts', 'session.lag?.awaitSent()', 'undefined'],
    ],
  },
  // QoS 2 duplicates
  'qos2-publishes-are-scanned': {
    schedule: 'lost-pubrec',
    edits: [['protocols/mqtt/server/cluster/sessions/offline-sessions.ts', ', ...found]', ']']],
  },
  'qos2-delivery-waits-for-commit': {
    workload: 'mqtt-transactions',
    faults: ['crash', 'isolation'],
    edits: [
      [
        'protocols/mqtt/delivery/durable/durable-session.ts',
        'const wasHolding = this.isHolding;',
        'this.#session.release(payload ? Buffer.concat([packet, payload]) : packet); return; const wasHolding = false;',
      ],
    ],
  },
  'uncertain-publish-is-not-refused': {
    workload: 'mqtt-messages',
    faults: ['false-eviction'],
    edits: [['protocols/mqtt/sessions/publish/publish-flow.ts', 'if (isUncertain)', 'if (false)']],
  },
  // Missing and false wills
  'lost-connection-keeps-will': {
    workload: 'mqtt-wills',
    faults: ['crash'],
    edits: [
      [
        COORDINATOR,
        '{ keepsWill: true, departure, ...ending }',
        '{ keepsWill: false, departure, ...ending }',
      ],
    ],
  },
  'will-waits-after-eviction': {
    workload: 'mqtt-wills',
    faults: ['unnoticed-eviction'],
    edits: [[COORDINATOR, 'sinceMs) + multiNode.leaseTtlMs', 'sinceMs)']],
  },
  // Stale retained values
  'unconfirmed-retained-is-withheld': {
    schedule: 'isolated-retained-index',
    edits: [
      [
        'protocols/mqtt/server/cluster/retained/cluster-indexing.ts',
        'this.#unconfirmed.includes(statePartition)',
        'false',
      ],
    ],
  },
  'retained-read-catches-up': {
    schedule: 'isolated-retained-index',
    edits: [
      [
        'protocols/mqtt/server/cluster/retained/cluster-indexing.ts',
        '() => this.#indexChanges(scope)',
        'async () => {}',
      ],
    ],
  },
  'duplicate-waits-for-retained-table': {
    schedule: 'repeated-retained-publish',
    edits: [
      ['protocols/mqtt/server/handlers/publish.ts', 'context.retained.confirmCopied(partition)', 'undefined'],
    ],
  },
  'duplicate-confirms-leader': {
    schedule: 'retained-duplicate-at-deposed-leader',
    edits: [
      [
        'protocols/mqtt/server/cluster/retained/cluster-indexing.ts',
        'await this.#multiNode.dataPlane.commitTail(partition)',
        'partition.highWatermark',
      ],
    ],
  },
  'replaced-stale-retained-is-withheld': {
    schedule: 'late-retained-catch-up',
    edits: [
      [
        'protocols/mqtt/server/cluster/retained/cluster-indexing.ts',
        'unconfirmedAtStart.includes(statePartition)',
        'false',
      ],
    ],
  },
  'retained-read-confirms-leader': {
    schedule: 'deposed-retained-leader',
    edits: [['src/cluster/forwarding/offset-refresh.ts', 'isSynced || !topic.internal', 'true']],
  },
  'dependent-record-needs-reports': {
    schedule: 'contended-order',
    edits: [['src/cluster/forwarding/leader-service.ts', 'if (request.isDependent)', 'if (false)']],
  },
  'write-follows-overdue-round': {
    schedule: 'order-with-late-rounds',
    edits: [
      ['src/cluster/forwarding/ordering/reservations.ts', 'first.firstStamp <= receivedStamp', 'false'],
    ],
  },
  'write-is-stamped-below-round': {
    schedule: 'order-with-late-rounds',
    edits: [['src/cluster/forwarding/ordering/reservations.ts', 'first?.firstStamp ?? stamp', 'stamp']],
  },
  'round-restarts-wait': {
    schedule: 'rounds-after-stall',
    edits: [['src/cluster/forwarding/ordering/round.ts', 'if (sender.mayReserve)', 'if (false)']],
  },
  'delivery-doubts-stale-isr': {
    schedule: 'order-after-unnoticed-removal',
    edits: [
      ['src/cluster/forwarding/ordering/arrival-sync.ts', 'isrRevision <= metadata.cachedRevision', 'true'],
    ],
  },
  'acks-1-needs-reports': {
    schedule: 'order-after-acks-1',
    edits: [['src/hub/partition.ts', "options.acks === 'written'", 'false']],
  },
  'delivery-learns-new-topics': {
    schedule: 'order-after-unknown-topic',
    edits: [
      ['src/cluster/forwarding/ordering/arrival-sync.ts', 'catalogRevision > this.#soughtRevision', 'false'],
    ],
  },
  'retained-read-waits-for-leaders': {
    schedule: 'pending-retained-change',
    edits: [
      [
        'protocols/mqtt/server/cluster/retained/cluster-indexing.ts',
        'mapConcurrently(this.#advancedIn(scope),',
        'mapConcurrently([],',
      ],
    ],
  },
  // Aborted records
  'delivery-skips-aborted-records': {
    workload: 'mqtt-transactions',
    edits: [['storage/format/batch-cursor.ts', 'new AbortedBatches(range.aborted)', 'undefined']],
  },
  // One owner per client ID
  'session-write-needs-holder': {
    schedule: 'unnoticed-takeover',
    edits: [[COORDINATOR, 'if (holder?.connectionId !== connectionId)', 'if (holder === undefined)']],
  },
  'abandoned-connect-does-not-displace': {
    schedule: 'abandoned-connect',
    edits: [[COORDINATOR, "status === 'half-closed'", 'false']],
  },
} as const;
