// Principals and authorization: one rule model for every protocol.

/** The authenticated identity of a connection or request. Keep one object per connection: decisions are cached on it. */
export interface Principal {
  /** The user name without Kafka's `User:` prefix. */
  readonly name: string;
  readonly listener: string;
  readonly remoteAddress: string;
  /** The MQTT client id, for the `{client_id}` placeholder. */
  readonly clientId?: string;
  /** MQTT: the user's generation at CONNECT, which tells its state from a deleted namesake's. Absent means 0. */
  readonly generation?: number;
  /** The X.500 name in the certificate of an `mtls` login, which rules may use instead of `name`. */
  readonly subject?: string;
  /**
   * Set only for a user of the login service, who never has a role: the rules of this login, in a form that only
   * `Access` reads.
   */
  readonly loginRules?: string;
  /** True only for calls from the embedding process, which no rule restricts. */
  readonly inProcess?: boolean;
}

export type Role = 'admin' | 'operator' | 'viewer';

export type Operation =
  | 'read'
  | 'write'
  | 'create'
  | 'delete'
  | 'alter'
  | 'describe'
  | 'describe-configs'
  | 'alter-configs'
  | 'cluster-action'
  | 'idempotent-write';

export type ResourceKind = 'topic' | 'group' | 'cluster' | 'transactional-id';
/** Adds the resources that only MQTT has, which Kafka's ACL requests do not see. */
export type RuleKind = ResourceKind | 'mqtt' | 'client-id';

/** The properties of a PUBLISH, a will or a subscription on which a rule from the login service may depend. */
export interface MqttRequest {
  readonly qos: number;
  /** Absent for a subscription. */
  readonly retain?: boolean;
  /** A subscription's filter, without a `$share` prefix. */
  readonly filter?: string;
}

/** Access decisions. All are synchronous and have no side effects; callers report denials with `denied`. */
export interface ReadableParts {
  /** Together, they match every readable topic of the filter. */
  readonly filters: readonly string[];
  /** Whether every topic that they match is readable. */
  readonly isExact: boolean;
  /** Set if the topics that they match are readable unless they belong to another customer's device. */
  readonly isByDevice?: true;
}

/** A slash in a user name means nothing until the hub uses customers, which it then does for good. */
export interface CustomerUse {
  readonly isUsed: boolean;
  /** Starts the use of customers, unless it has started. */
  start(cause: 'assignment' | 'device-rule' | 'customer-claim' | 'stored-session'): void;
  /** Calls the listener when the use starts, on any node. Returns a function that unsubscribes. */
  onStart(listener: () => void): () => void;
}

export interface Access {
  /** False if no listener has `auth`. Everything is then allowed, and hot paths may skip their checks. */
  readonly enforced: boolean;
  /** Increases when rules, roles, mappings or assignments change. A cached decision is valid for one version. */
  readonly version: number;
  /** Whether the operation is allowed on the whole resource. An overlapping `mqtt` deny rule denies reading a topic. */
  allows(principal: Principal, operation: Operation, kind: ResourceKind, name: string): boolean;
  /** Whether the operation is allowed on at least one resource of this kind (KIP-679). */
  allowsAny(principal: Principal, operation: Operation, kind: ResourceKind): boolean;
  /**
   * Whether the operation is allowed on an MQTT topic. `kafkaTopic` stores it, and is undefined for `$SYS`. With
   * `DELAY_TOPIC`, a write is a delayed publish: its target must be allowed, and no rule may deny its full name.
   * @param stamp the arrival stamp of a record to read. With it, a pending erasure hides only the records that it covers.
   */
  allowsMqtt(
    principal: Principal,
    operation: 'read' | 'write',
    mqttTopic: string,
    kafkaTopic: string | undefined,
    stamp?: number,
  ): boolean;
  /**
   * False if the login's rules forbid this QoS or retain flag on a topic that `allowsMqtt` lets the principal write.
   * Always true for a principal without `loginRules`.
   */
  allowsPublishFlags(
    principal: Principal,
    mqttTopic: string,
    kafkaTopic: string,
    qos: number,
    retain: boolean,
  ): boolean;
  /** False if the principal can read nothing that the filter matches. Each delivery still needs `allowsMqtt`. */
  allowsSubscription(principal: Principal, filter: string, qos?: number): boolean;
  /**
   * Narrows an unshared filter for the messages of one Kafka topic. Undefined if the principal may read all its matches.
   * A filter that is denied altogether stays whole, because a rule is then probably missing.
   */
  readableParts(principal: Principal, filter: string, kafkaTopic: string): ReadableParts | undefined;
  readonly customers: CustomerUse;
  /** Whether any rule has `{device}`. */
  readonly hasDeviceRules: boolean;
  /** The principal's customer, if only rules with `{device}` let it read matches of the filter. */
  confiningCustomer(principal: Principal, filter: string): string | undefined;
  /** The customers whose devices are levels of the topic. No rule with `{device}` matches it for any other. */
  customersIn(mqttTopic: string): readonly string[];
  /** Whether the principal may connect with an MQTT client ID. An ID that no rule restricts is allowed. */
  allowsClientId(principal: Principal, clientId: string): boolean;
  /** Returns the check for records that Kafka or HTTP writes to a topic, or undefined if none can be denied. */
  recordGuard(principal: Principal, kafkaTopic: string): RecordGuard | undefined;
  /** Counts a refused request and writes it to the audit log. */
  denied(
    principal: Principal,
    operation: Operation,
    kind: RuleKind,
    name: string,
    details?: DenialDetails,
  ): void;
  /** Calls the listener after `version` has increased. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void;
  /** Calls the listener when connected clients may have lost the right to their client IDs. */
  onClientIdChange(listener: (clients: AffectedClients) => void): () => void;
}

/** The clients that have one of these users, or whose ID has one of these prefixes. */
export type AffectedClients =
  'all' | { readonly users: readonly string[]; readonly idPrefixes: readonly string[] };

/** Stops a key or an `mqtt.topic` header from routing a record to an MQTT topic that its producer may not publish to. */
export interface RecordGuard {
  /** False if only records with an `mqtt.topic` header need the check. */
  readonly checksKeys: boolean;
  /**
   * Whether the record is a copy that delivery ignores and whose header names a forbidden MQTT topic. It must then be
   * checked as if it had no `mqtt.topic` header, and be stored with the attributes `CONFINED_COPY`.
   */
  confines(
    topicHeaders: readonly Buffer[],
    hasClientIdHeader: boolean,
    responseTopic: Buffer | undefined,
  ): boolean;
  /** Returns the forbidden MQTT topic, or undefined if the record is allowed. */
  forbiddenTopic(
    key: Buffer | null,
    topicHeaders: readonly Buffer[],
    hasClientIdHeader?: boolean,
  ): string | undefined;
}

export interface AccessRule {
  /** A user name, or `*` for every user. */
  readonly user: string;
  /** The client's address or CIDR range; absent means any. */
  readonly from?: string;
  readonly effect: 'allow' | 'deny';
  readonly operations: readonly (Operation | 'all')[];
  readonly kind: RuleKind;
  /** A resource name, `*` for all, or an MQTT filter. */
  readonly name: string;
  /** Whether `name` is a prefix. Always false for `mqtt` and `cluster`. */
  readonly prefixed: boolean;
  /** On an `mqtt` deny rule for `*`: an `mqtt` allow rule that names the user takes precedence. */
  readonly overridable?: boolean;
}

export interface AccessRuleView extends AccessRule {
  /** Derived from the rule's content, so adding a rule twice stores it once. */
  readonly id: string;
  /** Entries from the configuration file cannot be changed at run time. */
  readonly source: 'file' | 'runtime';
  /** When a run-time rule was stored; 0 if that is unknown. */
  readonly addedAtMs?: number;
}

export interface AccessDecision {
  readonly allowed: boolean;
  readonly reason: string;
  readonly rule?: AccessRuleView;
}

export interface DenialDetails {
  /** Whether the request, or any of its repeats, was a PUBLISH with a payload. */
  readonly hasPayload?: boolean;
  /** Whether the request is no sign of a missing rule, and so raises neither a problem nor an alert. */
  readonly isExpected?: boolean;
}

/** A request that the access rules refused, with its repeats. */
export interface Denial extends DenialDetails {
  readonly user: string;
  /** Undefined for other protocols than MQTT. */
  readonly clientId: string | undefined;
  readonly operation: Operation;
  readonly kind: RuleKind;
  readonly name: string;
  readonly count: number;
  /** The time of the last repeat. */
  readonly atMs: number;
  /** Names the missing or denying rule. Undefined if the rules now allow the request. */
  readonly reason: string | undefined;
}

/** The denials of one MQTT client, as they are stored. */
export interface ClientDenials {
  /** Without the rules from a login service, which can be large. */
  readonly principal: Principal;
  readonly hasLoginRules: boolean;
  /** Oldest first. */
  readonly requests: readonly Omit<Denial, 'user' | 'clientId' | 'reason'>[];
}

/** Lets the MQTT front end keep the denials of its clients across restarts. */
export interface DenialLog {
  /**
   * Sets the one listener. It is called for a client's first few denials in five minutes, but not for their repeats.
   * Returns a function that passes it the remaining changes, and unsubscribes.
   */
  follow(listener: (clientId: string, denials: ClientDenials) => void): () => void;
  /** Does nothing if this node already has these denials of the client, or newer ones. */
  restore(denials: ClientDenials): void;
}

export interface SecurityError {
  readonly error:
    | 'disabled'
    | 'invalid'
    | 'not-found'
    | 'exists'
    | 'declared'
    | 'conflict'
    | 'limit'
    | 'storage';
  readonly message: string;
  /** The argument that is at fault. */
  readonly field?: string;
}

/**
 * Manages access rules. A change is stored and in effect when its promise resolves. `actor` is recorded in the audit
 * log; the caller must check its permissions.
 */
export interface RuleAdmin {
  list(): readonly AccessRuleView[];
  add(actor: Principal, rules: readonly AccessRule[]): Promise<readonly AccessRuleView[] | SecurityError>;
  remove(actor: Principal, ids: readonly string[]): Promise<SecurityError | undefined>;
  explain(principal: Principal, operation: Operation, kind: RuleKind, name: string): AccessDecision;
  /** This node's recent denials of MQTT requests and topic creations, newest client first. */
  denials(clientId?: string): Iterable<Denial>;
  /** Undefined while security is off. */
  readonly denialLog?: DenialLog;
}
