// Who may log in and what each user may read, as the manual states it. It shares no code with the hub.

export const MECHANISMS = ['SCRAM-SHA-256', 'SCRAM-SHA-512'] as const;
export type Mechanism = (typeof MECHANISMS)[number];

export const PEOPLE = ['ann', 'bob'];
export const DECLARED_USER = 'cat';
export const DEVICES = ['pump-1', 'pump-2'];
export const NAMES = [...PEOPLE, DECLARED_USER, ...DEVICES];
/** Each has its messages on the MQTT topic `<area>/value`. */
export const AREAS = ['orders/a', 'orders/b', 'payroll/a', ...DEVICES.map((name) => `commands/${name}`)];
export const TOPICS = ['orders', 'payroll', 'commands'];
/** The file that each topic's schema imports. */
export const IMPORTS = { orders: 'item.proto', payroll: 'salary.proto' };

export interface User {
  role?: string | undefined;
  /** The password of each mechanism that works. */
  passwords: Partial<Record<Mechanism | 'PLAIN', string>>;
  isDerivedPair?: boolean;
  /** A device's new password, until its first use. */
  next?: string | undefined;
}

export interface Rule {
  readonly user: string;
  readonly effect: 'allow' | 'deny';
  readonly operation: 'read' | 'all';
  readonly kind: 'topic' | 'mqtt';
  readonly name: string;
  readonly isDeclared: boolean;
}

export class Model {
  readonly users = new Map<string, User>();
  readonly blocked = new Set<string>();
  /** The next value at each device's last removal. */
  readonly removals = new Map<string, number>();
  /** The passwords that each name has had, oldest first. */
  readonly passwordHistory = new Map(NAMES.map((name) => [name, ['never-valid']]));
  rules: Rule[] = [];
  /** The rules at each device's last removal. */
  readonly #formerRules = new Map<string, Rule[]>();
  /** Values ascend across all areas. */
  nextValue = 1;
  readonly values = new Map(AREAS.map((area) => [area, [] as number[]]));
  readonly retained = new Map<string, number>();
  /** A device that has started afresh sees no history of its own area below this value. */
  readonly #firstValues = new Map<string, number>();

  setPassword(name: string, password: string): void {
    const passwords = { PLAIN: password, 'SCRAM-SHA-256': password, 'SCRAM-SHA-512': password };
    this.users.set(name, { ...this.users.get(name), passwords, isDerivedPair: true });
    this.passwordHistory.get(name)!.push(password);
  }

  setScram(name: string, mechanism: Mechanism, password: string): void {
    const user = this.users.get(name);
    const passwords = {
      ...(!user?.isDerivedPair && user?.passwords),
      [mechanism]: password,
      PLAIN: password,
    };
    this.users.set(name, { role: user?.role, passwords });
    this.passwordHistory.get(name)!.push(password);
  }

  deleteScram(name: string, mechanism: Mechanism): void {
    const { role, passwords } = this.users.get(name)!;
    const other = MECHANISMS.find((each) => each !== mechanism)!;
    const kept = passwords[other];
    if (kept === undefined && role === undefined) this.users.delete(name);
    else this.users.set(name, { role, passwords: { [other]: kept, PLAIN: kept } });
  }

  setDevicePassword(name: string, password: string): void {
    this.users.set(name, { ...this.users.get(name), passwords: { PLAIN: password }, next: undefined });
    this.passwordHistory.get(name)!.push(password);
  }

  noteRemoval(name: string): void {
    this.users.delete(name);
    this.blocked.add(name);
    this.removals.set(name, this.nextValue);
    this.#formerRules.set(name, [...this.rules]);
  }

  noteAddition(name: string, isFresh: boolean): void {
    if (!isFresh) return;
    this.#firstValues.set(name, this.removals.get(name)!);
    const deleted = this.#formerRules
      .get(name)!
      .filter((rule) => rule.user === name && rule.effect === 'allow' && !rule.isDeclared);
    this.rules = this.rules.filter((rule) => !deleted.includes(rule));
    this.#deleteLeftovers(name);
  }

  /** Returns the function that restores this instant. Unless it is asked for the old logins, only the messages go back. */
  takePoint(): (hasOldLogins: boolean) => void {
    const messages = structuredClone([this.values, this.retained]);
    const logins = structuredClone([this.users, this.removals, this.#firstValues]);
    const [blocked, rules, formerRules] = [[...this.blocked], this.rules.slice(), new Map(this.#formerRules)];
    return (hasOldLogins) => {
      refill([this.values, this.retained], structuredClone(messages));
      if (hasOldLogins) {
        const declared = this.users.get(DECLARED_USER);
        refill([this.users, this.removals, this.#firstValues], structuredClone(logins));
        refill([this.#formerRules], [formerRules]);
        if (declared === undefined) this.users.delete(DECLARED_USER);
        else this.users.set(DECLARED_USER, declared);
        this.blocked.clear();
        for (const name of blocked) this.blocked.add(name);
        this.rules = [
          ...rules.filter(({ isDeclared }) => !isDeclared),
          ...this.rules.filter(({ isDeclared }) => isDeclared),
        ];
      }
      for (const name of this.#firstValues.keys()) this.#deleteLeftovers(name);
    };
  }

  #deleteLeftovers(name: string): void {
    const area = `commands/${name}`;
    if (this.retained.get(area)! < this.#firstValues.get(name)!) this.retained.delete(area);
  }

  mayReadArea(name: string, area: string): boolean {
    const [topic] = area.split('/');
    const covers = (rule: Rule) =>
      rule.kind === 'topic' ? namesTopic(rule, topic) : new RegExp(filterSource(rule.name)).test(`${area}/`);
    return this.#decide(name, covers, covers, area === `commands/${name}`);
  }

  /** Kafka and HTTP clients read whole topics, so any overlapping deny rule applies. */
  mayReadTopic(name: string, topic: string): boolean {
    const overlaps = (rule: Rule) =>
      rule.kind === 'mqtt' && ['#', '+', topic].includes(rule.name.split('/')[0]);
    const names = (rule: Rule) => namesTopic(rule, topic);
    return this.#decide(name, (rule) => names(rule) || overlaps(rule), names);
  }

  /** This applies to the topic's schema and to its import alike. */
  mayReadSchema(name: string, topic: string): boolean {
    const names = (rule: Rule) => namesTopic(rule, topic);
    return this.#decide(name, (rule) => names(rule) && rule.operation === 'all', names);
  }

  history(name: string, area: string): number[] {
    const firstValue = area === `commands/${name}` ? (this.#firstValues.get(name) ?? 0) : 0;
    return this.values.get(area)!.filter((value) => value >= firstValue);
  }

  #decide(
    name: string,
    denies: (rule: Rule) => boolean,
    allows: (rule: Rule) => boolean,
    isOwn = false,
  ): boolean {
    const { role } = this.users.get(name)!;
    if (role === 'admin') return true;
    const selectors = [name, '*', DEVICES.includes(name) && '@devices'];
    const rules = this.rules.filter(({ user }) => selectors.includes(user));
    if (rules.some((rule) => rule.effect === 'deny' && denies(rule))) return false;
    return isOwn || role !== undefined || rules.some((rule) => rule.effect === 'allow' && allows(rule));
  }
}

function refill(maps: Map<string, unknown>[], contents: Map<string, unknown>[]): void {
  for (const [index, map] of maps.entries()) {
    map.clear();
    for (const [key, value] of contents[index]) map.set(key, value);
  }
}

function namesTopic({ kind, name }: Rule, topic: string): boolean {
  return kind === 'topic' && (name.endsWith('*') ? topic.startsWith(name.slice(0, -1)) : name === topic);
}

const filterSource = (filter: string) => `^${filter.replace('+', '[^/]+').replace('#', '')}`;
