import type { Commit } from '../api/changes.ts';
import { get, path } from '../api/client.ts';
import { link, navigate } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import type { SubjectVersion } from './registry.ts';

/** The deletion is soft, like that of `polylog schemas delete`. */
export function DeleteVersion({ subject, version }: SubjectVersion) {
  const isOnly = (versions: number[]) => versions.every((other) => other === version);
  async function run(commit: Commit, versions: number[]) {
    await commit('DELETE', path`/subjects/${subject}/versions/${version}`);
    navigate(link('schemas', isOnly(versions) ? {} : { subject }));
  }
  return (
    <Confirm
      label="Delete version"
      preview={() => get<number[]>(path`/subjects/${subject}/versions`)}
      onConfirm={run}
    >
      {(versions: number[]) => (
        <p class="wrap">
          Delete version {version} of <b>{subject}</b>? Stored records can still be decoded, but a topic that
          validates with this subject no longer accepts new ones by this version.{' '}
          {isOnly(versions) && (
            <>
              It is the only version, so such a topic <b>refuses every value</b> until you register another.
            </>
          )}
        </p>
      )}
    </Confirm>
  );
}
