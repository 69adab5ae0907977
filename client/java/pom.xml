<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0"
    xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
    xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <!-- packaging/set-names writes the group. -->
  <groupId>invalid.pawl</groupId>
  <artifactId>pawl</artifactId>
  <version>0.4.0</version>

  <name>pawl</name>
  <description>Fenced locks, elections and live configuration with pawl</description>
  <licenses>
    <license>
      <name>BSD-2-Clause</name>
    </license>
  </licenses>

  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- `tests/sdk/run newest` overrides these versions. -->
    <gson.version>2.15.0</gson.version>
    <pcollections.version>5.0.0</pcollections.version>
    <junit.version>6.1.3</junit.version>
    <!-- The scripts of the project set this, to build outside of the source tree. -->
    <pawl.target>${project.basedir}/target</pawl.target>
    <!-- The tests need pawld. The profile below turns them on. -->
    <skipTests>true</skipTests>
  </properties>

  <dependencies>
    <dependency>
      <groupId>com.google.code.gson</groupId>
      <artifactId>gson</artifactId>
      <version>${gson.version}</version>
    </dependency>
    <dependency>
      <groupId>org.pcollections</groupId>
      <artifactId>pcollections</artifactId>
      <version>${pcollections.version}</version>
    </dependency>
    <!-- Only pawl.junit needs JUnit. Users do not inherit this dependency. -->
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter-api</artifactId>
      <version>${junit.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>

  <build>
    <directory>${pawl.target}</directory>
    <resources>
      <resource>
        <directory>${project.basedir}/../..</directory>
        <includes>
          <include>COPYING</include>
        </includes>
        <targetPath>META-INF</targetPath>
      </resource>
    </resources>
    <plugins>
      <plugin>
        <artifactId>maven-enforcer-plugin</artifactId>
        <version>3.7.0</version>
        <executions>
          <execution>
            <goals>
              <goal>enforce</goal>
            </goals>
            <configuration>
              <rules>
                <requireJavaVersion>
                  <version>${maven.compiler.release}</version>
                </requireJavaVersion>
                <requireMavenVersion>
                  <version>3.10</version>
                </requireMavenVersion>
              </rules>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-resources-plugin</artifactId>
        <version>3.5.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
        <configuration>
          <compilerArgs>
            <arg>-Xlint:all</arg>
            <arg>-Xdoclint:all/protected,-missing</arg>
            <arg>-Werror</arg>
            <!-- Otherwise the first call spends much of its timeout on generating code. -->
            <arg>-XDstringConcat=inline</arg>
            <!-- pawl.junit is compiled with the module, but is shipped in the testing jar.
                 It finds JUnit on the class path. With `requires static`, Surefire would move
                 JUnit to the module path, where a modular application's tests cannot read it. -->
            <arg>--add-reads=pawl=ALL-UNNAMED</arg>
          </compilerArgs>
        </configuration>
        <executions>
          <!-- The tests run on the class path, and need more of the JDK than the library. -->
          <execution>
            <id>default-testCompile</id>
            <configuration>
              <useModulePath>false</useModulePath>
              <compilerArgs>
                <arg>-Xlint:all</arg>
                <arg>-Werror</arg>
              </compilerArgs>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>3.7.0</version>
        <configuration>
          <!-- The heap is small, so that a response without a limit would exhaust it. -->
          <argLine>-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx128m</argLine>
          <systemPropertyVariables>
            <junit.jupiter.execution.timeout.default>2m</junit.jupiter.execution.timeout.default>
            <pawl.version>${project.version}</pawl.version>
            <pawl.jar>${project.build.directory}/${project.build.finalName}.jar</pawl.jar>
          </systemPropertyVariables>
          <useModulePath>false</useModulePath>
        </configuration>
        <executions>
          <!-- These tests need the jars. -->
          <execution>
            <id>test-jars</id>
            <phase>integration-test</phase>
            <goals>
              <goal>test</goal>
            </goals>
            <configuration>
              <includes>
                <include>**/*IT.java</include>
              </includes>
              <failIfNoTests>true</failIfNoTests>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <version>3.5.1</version>
        <executions>
          <execution>
            <id>default-jar</id>
            <configuration>
              <excludes>
                <exclude>pawl/junit/**</exclude>
                <exclude>pawl/testing/**</exclude>
              </excludes>
            </configuration>
          </execution>
          <!-- The server for the tests of a program has a jar of its own. -->
          <execution>
            <id>testing-jar</id>
            <goals>
              <goal>jar</goal>
            </goals>
            <configuration>
              <classifier>testing</classifier>
              <includes>
                <include>META-INF/COPYING</include>
                <include>pawl/junit/**</include>
                <include>pawl/testing/**</include>
              </includes>
              <archive>
                <manifestEntries>
                  <Automatic-Module-Name>pawl.testing</Automatic-Module-Name>
                </manifestEntries>
              </archive>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-source-plugin</artifactId>
        <version>3.5.0</version>
        <executions>
          <execution>
            <goals>
              <goal>jar-no-fork</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-javadoc-plugin</artifactId>
        <version>3.12.0</version>
        <configuration>
          <bottom>pawl is under the 2-clause BSD licence.</bottom>
          <!-- The compiler has checked the comments. -->
          <doclint>none</doclint>
          <!-- Otherwise the main jar is taken for the module, and it lacks pawl.testing. -->
          <legacyMode>true</legacyMode>
          <additionalJOptions>
            <option>-J-XX:TieredStopAtLevel=1</option>
          </additionalJOptions>
        </configuration>
        <executions>
          <execution>
            <goals>
              <goal>jar</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-install-plugin</artifactId>
        <version>3.2.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
      <!-- mvn fmt:format applies Google's Java style; mvn fmt:check verifies it. -->
      <plugin>
        <groupId>com.spotify.fmt</groupId>
        <artifactId>fmt-maven-plugin</artifactId>
        <version>2.29</version>
      </plugin>
    </plugins>
  </build>

  <profiles>
    <profile>
      <id>with-pawld</id>
      <activation>
        <property>
          <name>env.PAWLD</name>
        </property>
      </activation>
      <properties>
        <skipTests>false</skipTests>
      </properties>
    </profile>
  </profiles>
</project>
