package debeziumserver

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// Version is the release of Debezium that runs.
const Version = "3.7.1.Final"

const (
	pom = `<project><modelVersion>4.0.0</modelVersion>
<groupId>walrelay</groupId><artifactId>jars</artifactId><version>1</version>
<dependencies>%s</dependencies>
<build><plugins><plugin>
<artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version>
</plugin></plugins></build></project>`
	dependency = "<dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency>"
)

// Install returns a cached directory with Maven artifacts, each group:artifact:version, and their dependencies.
func Install(ctx context.Context, artifacts ...string) (string, error) {
	var list []byte
	for _, artifact := range artifacts {
		parts := strings.Split(artifact, ":")
		if len(parts) != 3 {
			return "", fmt.Errorf("artifact %q is not group:artifact:version", artifact)
		}
		list = fmt.Appendf(list, dependency, parts[0], parts[1], parts[2])
	}
	return kafkaserver.Jars(ctx, fmt.Sprintf("jars-%.8x", sha256.Sum256(list)), fmt.Appendf(nil, pom, list))
}
