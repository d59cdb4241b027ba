<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Only names the libraries of Trial.java. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>storybus</groupId>
  <artifactId>trial</artifactId>
  <version>0</version>
  <dependencies>
    <dependency><groupId>org.postgresql</groupId><artifactId>postgresql</artifactId><version>42.7.15</version></dependency>
    <dependency><groupId>org.xerial</groupId><artifactId>sqlite-jdbc</artifactId><version>3.54.1.0</version></dependency>
    <dependency><groupId>tools.jackson.core</groupId><artifactId>jackson-databind</artifactId><version>3.3.0</version></dependency>
    <dependency><groupId>org.springframework</groupId><artifactId>spring-web</artifactId><version>7.1.0</version></dependency>
  </dependencies>
</project>
