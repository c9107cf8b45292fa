import { useRole } from '../api/hooks.ts';
import { Cluster } from '../cluster/cluster.tsx';
import { Consumers } from '../consumers/consumers.tsx';
import { Delayed } from '../delayed/delayed.tsx';
import { Devices } from '../devices/devices.tsx';
import { Mapping } from '../mapping/mapping.tsx';
import { Mqtt } from '../mqtt/mqtt.tsx';
import { Overview } from '../overview/overview.tsx';
import { Plots } from '../plots/plots.tsx';
import { Publish } from '../publish/publish.tsx';
import { Queues } from '../queues/queues.tsx';
import { Records } from '../records/records.tsx';
import { Schemas } from '../schemas/schemas.tsx';
import { Security } from '../security/security.tsx';
import { Sinks } from '../sinks/sinks.tsx';
import { Topics } from '../topics/topics.tsx';

/** In the order of the menu. `icon` is an SVG path on a 24 × 24 grid. */
const SCREENS = [
  {
    id: 'overview',
    group: '',
    title: 'Overview',
    Screen: Overview,
    role: 'viewer',
    icon: 'M3 12h4l3-8 4 16 3-8h4',
  },
  {
    id: 'devices',
    group: '',
    title: 'Devices',
    Screen: Devices,
    role: 'viewer',
    icon: 'M7 7h10v10H7zm3-4v4m4-4v4m-4 10v4m4-4v4M3 10h4m-4 4h4m10-4h4m-4 4h4',
  },
  {
    id: 'mqtt',
    group: 'Messages',
    title: 'MQTT',
    Screen: Mqtt,
    role: 'viewer',
    icon: 'M5 4a15 15 0 0 1 15 15M5 11a8 8 0 0 1 8 8m-8-1v1h1',
  },
  {
    id: 'topics',
    group: 'Messages',
    title: 'Topics',
    Screen: Topics,
    role: 'viewer',
    icon: 'm3 8 9-5 9 5-9 5zm0 5 9 5 9-5M3 17l9 5 9-5',
  },
  {
    id: 'records',
    group: 'Messages',
    title: 'Records',
    Screen: Records,
    role: 'none',
    icon: 'M4 6h1m4 0h11M4 12h1m4 0h11M4 18h1m4 0h11',
  },
  {
    id: 'plots',
    group: 'Messages',
    title: 'Plots',
    Screen: Plots,
    role: 'none',
    icon: 'M4 4v16h16M7 15l4-5 3 3 5-7',
  },
  {
    id: 'publish',
    group: 'Messages',
    title: 'Publish',
    Screen: Publish,
    role: 'none',
    icon: 'M21 3 3 10l7 4 4 7zM10 14l5-5',
  },
  {
    id: 'consumers',
    group: 'Delivery',
    title: 'Consumers',
    Screen: Consumers,
    role: 'viewer',
    icon: 'M12 3v11m-4-4 4 4 4-4M4 14v6h16v-6',
  },
  {
    id: 'queues',
    group: 'Delivery',
    title: 'Queues',
    Screen: Queues,
    role: 'viewer',
    icon: 'M4 7v10M9 7v10m5-5h7m-3-3 3 3-3 3',
  },
  {
    id: 'delayed',
    group: 'Delivery',
    title: 'Delayed',
    Screen: Delayed,
    role: 'viewer',
    icon: 'M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18m0 4v5l3 3',
  },
  {
    id: 'sinks',
    group: 'Delivery',
    title: 'Sinks',
    Screen: Sinks,
    role: 'viewer',
    icon: 'M10 4H4v16h6m5-13 5 5-5 5M9 12h11',
  },
  {
    id: 'mapping',
    group: 'Setup',
    title: 'Mapping',
    Screen: Mapping,
    role: 'viewer',
    icon: 'M4 8h16m-4-4 4 4-4 4M20 16H4m4-4-4 4 4 4',
  },
  {
    id: 'schemas',
    group: 'Setup',
    title: 'Schemas',
    Screen: Schemas,
    role: 'none',
    icon: 'M6 3h8l5 5v13H6zm8 0v5h5M9 13h7m-7 4h7',
  },
  {
    id: 'cluster',
    group: 'Setup',
    title: 'Cluster',
    Screen: Cluster,
    role: 'viewer',
    icon: 'M4 4h16v6H4zm0 10h16v6H4zM7 7h1M7 17h1',
  },
  {
    id: 'security',
    group: 'Setup',
    title: 'Security',
    Screen: Security,
    role: 'admin',
    icon: 'M5 11h14v10H5zm3 0V7a4 4 0 0 1 8 0v4',
  },
] as const;

/** The screens that the user's role allows. */
export function useScreens() {
  const allowed = { none: true, viewer: useRole('viewer'), admin: useRole('admin') };
  return SCREENS.filter(({ role }) => allowed[role]);
}
