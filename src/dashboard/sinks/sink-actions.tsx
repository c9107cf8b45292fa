import { useState } from 'preact/hooks';
import { path, send } from '../api/client.ts';
import { type Change, ResetForm } from '../consumers/reset-offsets.tsx';
import { Form } from '../ui/form.tsx';

interface Props {
  sink: string;
  close(): void;
}

export function TestSink({ sink, close }: Props) {
  const [success, setSuccess] = useState<string>();
  async function test() {
    setSuccess(undefined);
    const { ok, message } = await send<{ ok: boolean; message: string }>('POST', path`sinks/${sink}:test`);
    if (!ok) throw new Error(message);
    setSuccess(message);
  }
  return (
    <Form submit="Run test" onSubmit={test} onCancel={close}>
      <p class="muted">Connects to the target without writing to it.</p>
      {success && <p role="status">{success}</p>}
    </Form>
  );
}

export function ResetSink({ sink, close }: Props) {
  const url = path`sinks/${sink}:reset`;
  return (
    <ResetForm
      note="Records before the new cursors are not sent, and those after them are sent again. The target is evaluated again when you apply it."
      preview={(request) => send<{ partitions: Change[] }>('POST', url, { ...request, dryRun: true })}
      apply={(request) => send('POST', url, request)}
      close={close}
    />
  );
}
