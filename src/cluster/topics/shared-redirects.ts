// Keeps a node's index of redirects current. A watch on etcd can lag behind the records, so a writer also announces each new
// entry to the live nodes before it appends the record.
import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
import { REDIRECTS_PREFIX } from '../../../protocols/mapping/redirects.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import type { NodeContext } from '../metadata/context.ts';

const ANNOUNCE = 'mapping.announce-redirect';
/** A node that does not answer learns of the entry from etcd, or from the record. */
const ANNOUNCE_TIMEOUT_MS = 500;

interface Announcement {
  readonly topicId: string;
  readonly entry: string;
}

/**
 * Returns a function that stops it.
 * @param holdsLease false once the node has lost contact with etcd
 * @param hears whether a node's heartbeats arrive. Writers wait for no other node.
 */
export function shareRedirects(
  hub: Hub,
  { metadata, view, nodeId }: NodeContext,
  holdsLease: () => boolean,
  hears: (nodeId: number) => boolean,
): () => void {
  const { redirects, scopes } = mappingOf(hub);
  const { peers } = hub.cluster.multiNode!;
  const otherNodes = () => [...view.live.keys()].filter((id) => id !== nodeId);
  /** Writers do not wait for these nodes until they have answered again. */
  const lateNodes = new Set<number>();

  function announce(id: number, announcement: Announcement): Promise<void> | undefined {
    const answered = peers.request(id, ANNOUNCE, announcement, ANNOUNCE_TIMEOUT_MS).then(({ failed }) => {
      if (failed === 'timeout') lateNodes.add(id);
      else if (failed === undefined) lateNodes.delete(id);
    });
    return lateNodes.has(id) || !hears(id) ? undefined : answered;
  }

  redirects.load(metadata.cachedList(REDIRECTS_PREFIX));
  const stopWatching = metadata.onChange((changes) => redirects.load(changes));
  const stopServing = peers.handle(ANNOUNCE, ({ topicId, entry }: Announcement) => {
    redirects.adopt(topicId, entry);
    return null;
  });
  redirects.announce = (topicId, entry) =>
    Promise.all(otherNodes().map((id) => announce(id, { topicId, entry })));
  scopes.hasCurrentRedirects = holdsLease;
  return () => {
    stopWatching();
    stopServing();
  };
}
