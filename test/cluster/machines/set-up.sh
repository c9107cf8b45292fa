# Gives a new mount namespace the files of a machine with Polylog in /opt/polylog. Runs in the machine's home directory.
checkout=$1 node=$2 program=$3
[[ $PPID == 1 ]] || { echo 'only site.ts may run this, in new namespaces' >&2; exit 1; }
umask 022
modules=opt/polylog/node_modules
mkdir -p etc lib opt/bin $modules/.bin $modules/polylog

# The user polylog may have no access to the original places.
touch opt/bin/node
mount --bind -o ro "$node" opt/bin/node
mount --rbind -o ro "$checkout" $modules/polylog
printf '#!/bin/sh\nexec /opt/bin/node %s "$@"\n' "/$modules/polylog/${program#"$checkout"/}" > $modules/.bin/polylog
cp "$(dirname "$0")/systemctl.sh" opt/bin/systemctl
ln -s /bin/true opt/bin/apt-get
ln -s /bin/true opt/bin/npm
cat > opt/bin/scp <<'END'
#!/bin/bash
target=${!#}
exec cp "${@:1:$#-1}" "$HOME/../${target/:/}"
END
chmod +x opt/bin/scp opt/bin/systemctl $modules/.bin/polylog

mkdir -p etc/systemd/system etc/pam.d
touch etc/hosts
echo 'root:x:0:0::/root:/bin/sh' > etc/passwd
echo 'root:x:0:' > etc/group
echo 'USERGROUPS_ENAB yes' > etc/login.defs
printf '%s: files\n' passwd group hosts > etc/nsswitch.conf
printf 'auth sufficient pam_rootok.so\nsession required pam_permit.so\n' > etc/pam.d/runuser

mount --rbind opt /opt
mount --bind lib /var/lib
mount --bind etc /etc
