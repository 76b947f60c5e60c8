<?xml version="1.0" encoding="UTF-8"?>
<!-- Pins what tests/harness/clients.sh lets Maven fetch. jars.sha256 has the checksum of every jar. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>nsquorum</groupId>
  <artifactId>refusals</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>com.sproutsocial</groupId><artifactId>nsq-j</artifactId><version>1.2</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId><artifactId>slf4j-jdk14</artifactId><version>1.7.25</version>
    </dependency>
    <dependency>
      <groupId>com.github.brainlag</groupId><artifactId>nsq-client</artifactId><version>1.0.0.RC4</version>
      <!-- A producer needs neither, and both versions have known vulnerabilities. -->
      <exclusions>
        <exclusion><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-core</artifactId></exclusion>
        <exclusion><groupId>com.fasterxml.jackson.core</groupId><artifactId>jackson-databind</artifactId></exclusion>
      </exclusions>
    </dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.6.1</version>
      </plugin>
    </plugins>
  </build>
</project>
