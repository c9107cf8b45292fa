import { useParams } from '../state/route.ts';
import { DeviceDetail } from './device-detail.tsx';
import { DeviceList } from './device-list.tsx';

export function Devices() {
  const { id } = useParams<'id'>();
  return id === undefined ? <DeviceList /> : <DeviceDetail key={id} clientId={id} />;
}
