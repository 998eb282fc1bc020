#!/usr/bin/env bash
# crds.sh OUT: writes the definitions of Strimzi's resources into OUT. They come from Strimzi's published classes and
# generator, so they are what its users have. Needs Java and Maven.
set -euo pipefail
version=1.2.0
out=$(mkdir -p "$1" && cd "$1" && pwd)
work=$out.work
mkdir -p "$work" && cd "$work"
dependency() { echo "<dependency><groupId>io.strimzi</groupId><artifactId>$1</artifactId><version>$version</version></dependency>"; }
cat >pom.xml <<XML
<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>quorate</groupId><artifactId>crds</artifactId><version>1</version>
<dependencies>$(dependency api)$(dependency crd-generator)</dependencies></project>
XML
mvn -q -B dependency:copy-dependencies -DoutputDirectory=lib
model=io.strimzi.api.kafka.model
java -cp 'lib/*' io.strimzi.crdgenerator.CrdGenerator --yaml --target-kube 1.30+ --crd-api-version v1 \
  --api-versions v1 --storage-version v1 $model.kafka.Kafka="$out/kafka.yaml" \
  $model.nodepool.KafkaNodePool="$out/kafkanodepool.yaml" $model.rebalance.KafkaRebalance="$out/kafkarebalance.yaml" \
  $model.topic.KafkaTopic="$out/kafkatopic.yaml" $model.user.KafkaUser="$out/kafkauser.yaml"
rm -rf "$work"
