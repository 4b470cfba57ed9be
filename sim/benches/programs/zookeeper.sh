#!/bin/sh
# Starts a server from Debian's package. Argument: its id.
echo "$1" > myid
cat > zoo.cfg <<END
tickTime=500
initLimit=10
syncLimit=4
dataDir=/data
clientPort=2181
admin.enableServer=false
server.1=n1:2888:3888
server.2=n2:2888:3888
server.3=n3:2888:3888
END
exec java -Xmx256m -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar \
    org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg
