package kafkaserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/walrelay/walrelay/internal/dev/diskcache"
)

// cachedClusterID stands for the cluster's id in a cached directory.
const cachedClusterID = "d2FscmVsYXktY2FjaGVkIQ"

// format prepares a node's log directories. Kafka's tool needs a JVM, so its result is cached.
func (c *Cluster) format(n *node, clusterID string) error {
	if c.options.SecondDisk || len(c.options.Settings) > 0 { // these may change what the tool writes
		return c.runFormatTool(n, clusterID)
	}
	cached, err := diskcache.Dir(diskcache.Name("kafka-data", c.jarVersions(), n.id), func(dir string) error {
		if err := c.runFormatTool(n, cachedClusterID); err != nil {
			return err
		}
		return errors.Join(os.CopyFS(dir, os.DirFS(n.data)), os.RemoveAll(n.data))
	})
	if err != nil {
		return err
	}
	if err := os.CopyFS(n.data, os.DirFS(cached)); err != nil {
		return err
	}
	meta := filepath.Join(n.data, "meta.properties")
	text, err := os.ReadFile(meta)
	if err != nil {
		return err
	}
	return os.WriteFile(meta, bytes.ReplaceAll(text, []byte(cachedClusterID), []byte(clusterID)), 0o644)
}

func (c *Cluster) runFormatTool(n *node, clusterID string) error {
	// Pass flag and value as one argument, because one id in 64 begins with a dash.
	return run(c.java("kafka.tools.StorageTool", "format", "--cluster-id="+clusterID, "-c", n.properties))
}

// useClassArchive lets the nodes map their classes from one cached file, instead of parsing and verifying them. The
// first call starts a broker to learn which classes those are. A JVM ignores an archive that does not fit it.
func (c *Cluster) useClassArchive(ctx context.Context) error {
	jvm, err := exec.CommandContext(ctx, "java", "-Xinternalversion").Output()
	if err != nil {
		return fmt.Errorf("read Java's version: %w", err)
	}
	flag := func(dir string) string { return "-XX:SharedArchiveFile=" + filepath.Join(dir, "classes.jsa") }
	dir, err := diskcache.Dir(diskcache.Name("kafka-classes", c.jarVersions(), jvm), func(dir string) error {
		list := filepath.Join(dir, "classes.txt")
		sample := &Cluster{
			options: Options{Nodes: 1, HeapMiB: defaultHeapMiB}, libs: c.libs,
			brokerFlags: []string{"-XX:DumpLoadedClassList=" + list},
		}
		err := sample.start(ctx)
		if err == nil {
			err = sample.Stop(0) // a kill could cut the list's last line
		}
		if err := errors.Join(err, sample.Close()); err != nil {
			return err
		}
		return run(sample.java("-Xshare:dump", "-XX:SharedClassListFile="+list, flag(dir)))
	})
	if err != nil {
		return fmt.Errorf("archive Kafka's classes: %w", err)
	}
	c.brokerFlags = []string{flag(dir)}
	return nil
}

// jarVersions identifies the installation, also if KAFKA_HOME is upgraded in place.
func (c *Cluster) jarVersions() []string {
	jars, _ := filepath.Glob(filepath.Join(c.libs, "*.jar")) // fails only for a bad pattern
	return append(jars, c.libs)
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, lastLines(string(out), 3))
	}
	return nil
}
