#!/bin/sh
# Creates the certificates and passwords of the cluster examples. Needs OpenSSL 1.1.1 or later.
# Usage: create-secrets.sh DIRECTORY [NAMESPACE]
# Choose a directory outside the checkout, because the image includes config/.
set -eu
directory=${1:?usage: create-secrets.sh DIRECTORY [NAMESPACE]}
namespace=${2:-polylog}
mkdir -m 700 "$directory"
cd "$directory"
mkdir hub etcd authorities

# Arguments: path without extension, common name, extensions, signing options.
certificate() {
  path=$1 name=$2
  printf '%b\nsubjectKeyIdentifier=hash\n' "$3" >extensions
  shift 3
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$path.key"
  openssl req -new -key "$path.key" -subj "/CN=$name" |
    openssl x509 -req -sha256 -extfile extensions -out "$path.pem" "$@"
  rm extensions
}

# Arguments: authority, path without extension, common name, extensions.
issue() {
  certificate "$2" "$3" "keyUsage=critical,digitalSignature\nauthorityKeyIdentifier=keyid\n$4" \
    -days 730 -CA "authorities/$1.pem" -CAkey "authorities/$1.key" -CAcreateserial
}

# etcd has its own authority, because it gives full access to every certificate that the authority signs.
for authority in ca etcd-ca; do
  certificate "authorities/$authority" "Polylog $authority" \
    'basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign' -days 3650 -signkey "authorities/$authority.key"
done

hub_names="DNS:localhost,IP:127.0.0.1,DNS:polylog.$namespace.svc,DNS:*.polylog-pods.$namespace.svc"
etcd_names="DNS:localhost,IP:127.0.0.1"
for node in 1 2 3; do
  hub_names="$hub_names,DNS:polylog-$node"
  etcd_names="$etcd_names,DNS:etcd-$node,DNS:etcd-$node.etcd.$namespace.svc"
done
issue ca hub/hub polylog "extendedKeyUsage=serverAuth\nsubjectAltName=$hub_names"
issue etcd-ca hub/etcd-client polylog 'extendedKeyUsage=clientAuth'
issue etcd-ca etcd/etcd etcd "extendedKeyUsage=serverAuth,clientAuth\nsubjectAltName=$etcd_names"
cp authorities/ca.pem authorities/etcd-ca.pem hub/
cp authorities/etcd-ca.pem etcd/
openssl rand -hex 24 >hub/admin.password
printf 'PEER_SECRET=%s\n' "$(openssl rand -hex 32)" >peer.env

# Containers run as other users. On the host, the parent directory protects these files.
chmod -R a+rX hub etcd
