// The reloadable keys of `[backup]`, which need a target.
import { each } from './probe.ts';

const file = 'src/backup/points/service.long.test.ts';
const keys = (names: string) => names.split(' ').map((name) => `backup.${name}`);

export const BACKUP_PROBES = {
  ...each(keys('url interval keep key_file'), {
    file,
    title: 'starts, changes and stops backups on a reload',
  }),
  ...each(keys('addressing old_versions check_per_day'), {
    file: 'src/backup/points/s3.long.test.ts',
    title: 'applies the addressing, the treatment of versions and the download budget on a reload',
  }),
  ...each(keys('credentials'), {
    file: 'src/backup/targets/aws-role.slow.test.ts',
    title: 'backs up, archives and restores with a role, from a reload on',
  }),
  ...each(keys('endpoint region access_key_id secret_access_key session_token ca'), {
    file,
    title: 'signs with the S3 settings of the last reload',
  }),
};
