// The messages and customers that a fleet must have, and the right result of each reader.

export interface Message {
  readonly device: string;
  readonly topic: string;
  /** Unique, and no part of another payload. */
  readonly payload: string;
  readonly kind: 'plain' | 'retained' | 'delayed' | 'aborted';
}

export const lineOf = ({ topic, payload }: Pick<Message, 'topic' | 'payload'>): string =>
  `${topic} ${payload}`;

const lastOfEachTopic = (messages: Message[]): Message[] => [
  ...new Map(messages.map((message) => [message.topic, message])).values(),
];

export class Model {
  readonly owners = new Map([
    ['a-1', 'acme'],
    ['a-10', 'borg'],
    ['b-1', 'borg'],
  ]);
  readonly erased: Message[] = [];
  messages: Message[] = [];

  hasHistory(device: string): boolean {
    return this.messages.some((message) => message.device === device);
  }

  erase(device: string): void {
    this.erased.push(...this.messages.filter((message) => message.device === device));
    this.messages = this.messages.filter((message) => message.device !== device);
  }

  ofKind(...kinds: Message['kind'][]): Message[] {
    return this.messages.filter(({ kind }) => kinds.includes(kind));
  }

  /** @param customer undefined for the administrator */
  viewOf(customer?: string) {
    const isVisible = ({ device }: Message) => customer === undefined || this.owners.get(device) === customer;
    const committed = this.ofKind('plain', 'retained').filter(isVisible);
    return {
      committed,
      last: lastOfEachTopic(committed),
      retained: lastOfEachTopic(this.ofKind('retained').filter(isVisible)),
    };
  }
}
