#!/bin/sh
# Starts a member of a cluster of three. Arguments: its host, then all three hosts.
url=http://$1
listen=http://${LISTEN_ADDRESS:-0.0.0.0}
exec etcd --name "$1" --listen-client-urls "$listen:2379" --advertise-client-urls "$url:2379" \
    --listen-peer-urls "$listen:2380" --initial-advertise-peer-urls "$url:2380" \
    --initial-cluster "$2=http://$2:2380,$3=http://$3:2380,$4=http://$4:2380"
