// The types that follow from the fields of a Kafka message. `npm run types` checks this file, and nothing runs it.
import { array, bytes, int32, string } from '../../protocols/kafka/wire/fields.ts';
import { type MessageInput, type MessageValue, message } from '../../protocols/kafka/wire/message.ts';

const Sample = message(
  'Sample',
  { versions: [0, 4], flexible: 3 },
  {
    name: string({ nullable: '2+' }),
    count: int32({ versions: '1+', default: 7, ignorable: true }),
    items: array({ note: string({ versions: '2+', nullable: '0+', default: null }) }),
    body: bytes({ versions: '4+' }),
  },
);
type Value = MessageValue<typeof Sample>;
type Input = MessageInput<typeof Sample>;

/** Unlike mutual assignability, this also tells `any` from another type. */
type IsEqual<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

true satisfies IsEqual<Value['name'], string | null>;
true satisfies IsEqual<Value['body'], Buffer>;
true satisfies IsEqual<Value['items'][number]['note'], string | null>;
true satisfies IsEqual<Input['count'], number | undefined>;

({ name: 'x', items: [] }) satisfies Input;
// @ts-expect-error A field of all versions without a default must be given.
({ name: 'x' }) satisfies Input;
// @ts-expect-error A field has the type that its schema says.
({ name: 5, items: [] }) satisfies Input;
