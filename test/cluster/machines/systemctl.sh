#!/bin/bash
# Stands in for systemctl. Runs an installed unit's commands with its user, directories and variables, but without its sandbox.
set -e
unit=${!#}
setting() { sed -n "s/^$1=//p" "/etc/systemd/system/$unit.service"; }

# A timer never fires here, so a test starts its service.
if [[ $unit == *.timer ]]; then
  grep -q '^OnCalendar=' "/etc/systemd/system/$unit"
  exec test -f "/etc/systemd/system/${unit%.timer}.service"
fi

case $1 in
  daemon-reload | disable) ;;
  enable | start)
    if [[ $(setting Type) == oneshot ]]; then cd /; exec env -i PATH=/usr/bin:/bin $(setting ExecStart); fi
    user=$(setting User) variables=$(setting EnvironmentFile)
    install -d -o "$user" -g "$user" -m 700 "/var/lib/$(setting StateDirectory)"
    cd "$(setting WorkingDirectory)"
    as_service="env -i PATH=$PATH $(sed '/^#/d' "${variables:-/dev/null}") setpriv --reuid $user --regid $user --clear-groups"
    [[ -z $(setting ExecStartPre) ]] || $as_service $(setting ExecStartPre)
    rm -f ~/"$unit".{pid,status}
    {
      $as_service $(setting ExecStart) &
      echo $! > ~/"$unit.pid"
      status=0
      wait $! || status=$?
      echo $status > ~/"$unit.status"
    } >> ~/"$unit.log" 2>&1 &
    until [[ -s ~/$unit.pid ]]; do sleep 0.05; done
    ;;
  stop)
    [[ -s ~/$unit.status ]] || kill "$(cat ~/"$unit.pid")"
    until [[ -s ~/$unit.status ]]; do sleep 0.05; done
    ;;
  *) echo "systemctl $1 is not supported" >&2; exit 1 ;;
esac
