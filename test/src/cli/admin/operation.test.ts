import { expect, it } from 'vitest';
import { waitWithProgress } from '../../../../src/cli/admin/operation.ts';
import { CommandError } from '../../../../src/cli/command-error.ts';
import { type CliIo, EXIT } from '../../../../src/cli/terminal/cli-io.ts';

const waitAndFail = (error: Error) => waitWithProgress({} as CliIo, () => Promise.reject(error));

it('says that a change was accepted if the hub becomes unreachable during the wait', async () => {
  await expect(waitAndFail(new CommandError('refused', EXIT.unreachable))).rejects.toMatchObject({
    message: expect.stringMatching(/^refused\nThe change was accepted/),
    exitCode: EXIT.unreachable,
  });
  const other = new CommandError('the move failed');
  await expect(waitAndFail(other)).rejects.toBe(other);
});
