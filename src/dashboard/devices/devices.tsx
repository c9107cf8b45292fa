import { useParams } from '../state/route.ts';
import { CommandResult } from './command-result.tsx';
import { DeviceDetail } from './device-detail.tsx';
import { DeviceList } from './device-list.tsx';
import { DeviceLogins } from './device-logins.tsx';
import { GroupCommands } from './group-commands.tsx';

export function Devices() {
  const { id, logins, command, mqttTopic, commands } = useParams<
    'id' | 'logins' | 'command' | 'mqttTopic' | 'commands'
  >();
  if (command !== undefined) return <CommandResult id={command} mqttTopic={mqttTopic} />;
  if (commands !== undefined) return <GroupCommands />;
  if (logins === 'changing' || logins === 'removed') return <DeviceLogins key={logins} state={logins} />;
  return id === undefined ? <DeviceList /> : <DeviceDetail key={id} clientId={id} />;
}
