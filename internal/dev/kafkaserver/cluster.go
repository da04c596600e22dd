package kafkaserver

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

const (
	// startTimeout bounds the wait for a broker to be registered and unfenced. A JVM on a busy two-core machine takes
	// ten seconds, three of them together thirty. Beside a compiler they have taken minutes.
	startTimeout = 5 * time.Minute

	// stopGrace is for a controlled shutdown; a broker that is the last one of its quorum may never complete it.
	stopGrace = 20 * time.Second

	defaultHeapMiB = 512
)

// Options configure a cluster. The zero value starts one node.
type Options struct {
	// Version is a release of Apache Kafka. Empty means the one that Install chooses.
	Version string
	// Nodes is 1 or 3. With three, topics are replicated three times and min.insync.replicas is 2.
	Nodes int
	// Settings are added to every node's server.properties.
	Settings map[string]string
	// Advertised holds one host:port per node for clients to connect to, such as a proxy. Empty means the brokers'
	// own addresses.
	Advertised []string
	// HeapMiB per node; 0 means 512.
	HeapMiB int
	// Production gives the JVM the options of kafka-server-start.sh, and a young generation as large as on a broker
	// with a heap of several GiB. It then starts more slowly, but runs faster and pauses less often.
	Production bool
	// Isolated runs each node in a network namespace of its own, for Partition. Start may return ErrNoIsolation.
	Isolated bool
	// ACLs turns on the authorizer. Clients are User:ANONYMOUS, and may use every resource that has no ACL. The log has
	// a line for each denial.
	ACLs bool
	// SecondDisk gives each node another log directory, for FailDisks.
	SecondDisk bool
	// FilterMarkers sets Cluster.Markers. It needs a single node.
	FilterMarkers bool
	// Logins, with ACLs, makes clients log in: as SuperUser with PLAIN, or with SCRAM-SHA-256. They may then do only what
	// an ACL allows.
	Logins bool
}

// Cluster is a running Kafka cluster. Nodes are counted from 0 in every method (Kafka's own node.id is one more). Its
// methods must not be called concurrently. The brokers end with this process (on Linux; elsewhere Close must have
// been called).
type Cluster struct {
	// Markers is nil unless Options.FilterMarkers is set.
	Markers *MarkerFilter

	options Options
	dir     string
	libs    string
	nodes   []*node
	ports   pgserver.Ports
	network *network // nil unless Options.Isolated

	brokerFlags []string // for the JVM
}

type node struct {
	id                        int
	host                      string // for the other nodes
	client, internal, control int    // ports
	properties, data, logFile string
	process                   *pgserver.Child
}

// Start formats and starts a cluster in a temporary directory and returns once every node serves requests. The caller
// must Close it. An error that is ErrMissing says what to install.
func Start(ctx context.Context, options Options) (*Cluster, error) {
	if options.Nodes == 0 {
		options.Nodes = 1
	}
	if options.HeapMiB == 0 {
		options.HeapMiB = defaultHeapMiB
	}
	if n := len(options.Advertised); n != 0 && n != options.Nodes {
		return nil, fmt.Errorf("start Kafka: %d advertised addresses for %d nodes: give one each", n, options.Nodes)
	}
	libs, err := install(ctx, options.Version)
	if err != nil {
		return nil, err
	}
	c := &Cluster{options: options, libs: libs}
	if !options.Production {
		if err := c.useClassArchive(ctx); err != nil {
			return nil, err
		}
	}
	if err := c.start(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context) (err error) {
	if c.dir, err = os.MkdirTemp("", "walrelay-kafka-"); err != nil {
		return fmt.Errorf("create Kafka's directory: %w", err)
	}
	if c.options.Isolated {
		c.network = &network{}
		if err := c.network.create(c.options.Nodes); err != nil {
			return fmt.Errorf("%w: %w", ErrNoIsolation, err)
		}
	}
	if err := c.layOut(); err != nil {
		return err
	}
	id := make([]byte, 16)
	rand.Read(id) // never fails
	clusterID := base64.RawURLEncoding.EncodeToString(id)
	for _, n := range c.nodes {
		if err := c.format(n, clusterID); err != nil {
			return fmt.Errorf("format Kafka's node %d: %w", n.id, err)
		}
	}
	return c.launchAll(ctx)
}

// launchAll starts the nodes together, because none gets ready without a quorum.
func (c *Cluster) launchAll(ctx context.Context) error {
	for _, n := range c.nodes {
		if err := c.launch(n); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		if err := c.waitReady(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// Brokers are the clients' ports of the brokers themselves, whatever they advertise.
func (c *Cluster) Brokers() []string {
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, local(n.client))
	}
	return addrs
}

// Dir is the temporary directory that holds everything of this cluster.
func (c *Cluster) Dir() string { return c.dir }

// Log is what a node has logged so far.
func (c *Cluster) Log(node int) string {
	text, err := os.ReadFile(c.nodes[node].logFile)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Kill ends a node with SIGKILL and waits for its end.
func (c *Cluster) Kill(node int) error {
	return c.nodes[node].process.End(syscall.SIGKILL, stopGrace)
}

// Stop shuts a node down in a controlled way; after 20 s it is killed.
func (c *Cluster) Stop(node int) error {
	return c.nodes[node].process.End(syscall.SIGTERM, stopGrace)
}

// Pause freezes a node with SIGSTOP: its connections stay open and nothing answers.
func (c *Cluster) Pause(node int) error { return c.nodes[node].process.Signal(syscall.SIGSTOP) }

// Resume continues a paused node.
func (c *Cluster) Resume(node int) error { return c.nodes[node].process.Signal(syscall.SIGCONT) }

// Restart starts a node again on its ports and data, stopping it first if it runs, and waits until it serves requests.
func (c *Cluster) Restart(ctx context.Context, node int) error {
	if err := c.Stop(node); err != nil {
		return err
	}
	n := c.nodes[node]
	if err := c.launch(n); err != nil {
		return err
	}
	return c.waitReady(ctx, n)
}

// Move is Restart with a new port for clients.
func (c *Cluster) Move(ctx context.Context, node int) error {
	n := c.nodes[node]
	ports, err := c.ports.Reserve(1)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(n.properties)
	if err != nil {
		return fmt.Errorf("read the properties of Kafka's node %d: %w", n.id, err)
	}
	moved := strings.ReplaceAll(string(text), local(n.client)+",", local(ports[0])+",")
	if err := os.WriteFile(n.properties, []byte(moved), 0o644); err != nil {
		return fmt.Errorf("write the properties of Kafka's node %d: %w", n.id, err)
	}
	n.client = ports[0]
	return c.Restart(ctx, node)
}

// Close kills all nodes and removes their data.
func (c *Cluster) Close() error {
	var errs []error
	for _, n := range c.nodes {
		if n.process != nil {
			errs = append(errs, n.process.End(syscall.SIGKILL, stopGrace))
		}
	}
	if c.Markers != nil {
		errs = append(errs, c.Markers.close())
	}
	if c.network != nil {
		errs = append(errs, c.network.close())
	}
	return errors.Join(append(errs, c.ports.Close(), os.RemoveAll(c.dir))...)
}

func (c *Cluster) java(args ...string) *exec.Cmd {
	// Use the serial collector and the first compiler tier. A test broker lives for a minute, so startup time
	// matters, and three of them must share two cores.
	flags := []string{"-Xms128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"}
	if c.options.Production {
		flags = []string{
			fmt.Sprintf("-Xms%dm", c.options.HeapMiB), fmt.Sprintf("-Xmn%dm", c.options.HeapMiB/2), "-XX:+UseG1GC",
			"-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent",
			"-XX:MaxInlineLevel=15",
		}
	}
	flags = append(flags, fmt.Sprintf("-Xmx%dm", c.options.HeapMiB),
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
		// The lines at info that are read: see waitReady and Options.ACLs.
		"-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
		"-Dorg.slf4j.simpleLogger.log.kafka.authorizer.logger=info",
		"-cp", filepath.Join(c.libs, "*"),
	)
	return exec.Command("java", append(flags, args...)...)
}

func (c *Cluster) launch(n *node) error {
	log, err := os.OpenFile(n.logFile, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("open the log of Kafka's node %d: %w", n.id, err)
	}
	defer log.Close() // the broker has a descriptor of its own
	cmd := c.java(slices.Concat(c.brokerFlags, []string{"kafka.Kafka", n.properties})...)
	if c.network != nil {
		cmd = c.network.command(n.id, cmd.Args...)
	}
	cmd.Stdout, cmd.Stderr = log, log
	n.process, err = pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	if err != nil {
		return fmt.Errorf("start Kafka's node %d: %w", n.id, err)
	}
	return nil
}

// waitReady waits until the broker logs that it has started. An open port is not enough: the broker listens before
// it is unfenced, and leads no partition until then.
func (c *Cluster) waitReady(ctx context.Context, n *node) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	deadline := time.NewTimer(startTimeout)
	defer deadline.Stop()
	for {
		select {
		case <-ctx.Done():
			return fmt.Errorf("start Kafka's node %d: %w", n.id, context.Cause(ctx))
		case <-n.process.Done():
			return fmt.Errorf("start Kafka's node %d: it exited immediately: %s", n.id, lastLines(c.Log(n.id), 5))
		case <-deadline.C:
			return fmt.Errorf("start Kafka's node %d: not ready within %s: %s",
				n.id, startTimeout, lastLines(c.Log(n.id), 5))
		case <-tick.C:
			if strings.Contains(c.Log(n.id), "Kafka Server started") {
				return nil
			}
		}
	}
}

// layOut chooses ports and writes each node's properties.
func (c *Cluster) layOut() error {
	ports, err := c.ports.Reserve(3 * c.options.Nodes)
	if err != nil {
		return err
	}
	var voters []string
	for i := range c.options.Nodes {
		base := filepath.Join(c.dir, fmt.Sprintf("node%d", i))
		n := &node{
			id: i, host: "127.0.0.1", client: ports[3*i], internal: ports[3*i+1], control: ports[3*i+2],
			properties: base + ".properties", data: base + ".data", logFile: base + ".log",
		}
		c.nodes = append(c.nodes, n)
		if c.network != nil {
			n.host = nodeIP(i)
			if err := c.network.forward(i, local(n.client)); err != nil {
				return err
			}
		}
		voters = append(voters, fmt.Sprintf("%d@%s:%d", n.id+1, n.host, n.control))
	}
	if c.options.FilterMarkers {
		if c.Markers, err = startMarkerFilter(local(c.nodes[0].internal)); err != nil {
			return err
		}
	}
	for i, n := range c.nodes {
		advertised := local(n.client)
		if len(c.options.Advertised) > 0 {
			advertised = c.options.Advertised[i]
		}
		text := c.properties(n, advertised, strings.Join(voters, ","))
		if err := os.WriteFile(n.properties, []byte(text), 0o644); err != nil {
			return fmt.Errorf("write the properties of Kafka's node %d: %w", n.id, err)
		}
	}
	return nil
}

// properties returns one node's configuration. Brokers use a separate listener among themselves, so a proxy can cut
// off clients without partitioning the cluster.
func (c *Cluster) properties(n *node, advertised, voters string) string {
	replicas, insync := c.options.Nodes, 1
	if replicas >= 3 {
		insync = 2
	}
	var b strings.Builder
	line := func(key, format string, args ...any) { fmt.Fprintf(&b, key+"="+format+"\n", args...) }
	line("process.roles", "broker,controller")
	line("node.id", "%d", n.id+1)
	line("controller.quorum.voters", "%s", voters)
	line("listeners", "PLAINTEXT://%s,INTERNAL://%s:%d,CONTROLLER://%[2]s:%[4]d",
		local(n.client), n.host, n.internal, n.control)
	line("advertised.listeners", "PLAINTEXT://%s,INTERNAL://%s:%d", advertised, n.host, n.internal)
	line("inter.broker.listener.name", "INTERNAL")
	line("controller.listener.names", "CONTROLLER")
	protocol := "PLAINTEXT"
	if c.options.ACLs {
		protocol = "SASL_PLAINTEXT"
		b.WriteString(aclProperties)
	}
	forClients := "PLAINTEXT"
	if c.options.Logins {
		forClients = protocol
		b.WriteString(loginProperties)
	}
	line("listener.security.protocol.map", "CONTROLLER:%s,INTERNAL:%[1]s,PLAINTEXT:%s", protocol, forClients)
	line("log.dirs", "%s", n.data)
	line("auto.create.topics.enable", "false")
	line("default.replication.factor", "%d", replicas)
	line("min.insync.replicas", "%d", insync)
	line("offsets.topic.replication.factor", "%d", replicas)
	line("offsets.topic.num.partitions", "3")
	line("transaction.state.log.replication.factor", "%d", replicas)
	line("transaction.state.log.min.isr", "%d", insync)
	line("transaction.state.log.num.partitions", "3")
	line("share.coordinator.state.topic.replication.factor", "%d", replicas)
	line("share.coordinator.state.topic.min.isr", "%d", insync)
	line("group.initial.rebalance.delay.ms", "0")
	if c.options.SecondDisk {
		line("log.dirs", "%s,%s", n.dir(FirstDisk), n.dir(SecondDisk))
		// A node notices a failed disk when it writes to it, and reports that with its heartbeat.
		line("replica.high.watermark.checkpoint.interval.ms", "500")
		line("broker.heartbeat.interval.ms", "500")
	}
	if c.Markers != nil {
		line("advertised.listeners", "PLAINTEXT://%s,INTERNAL://%s", advertised, c.Markers.listener.Addr())
	}
	for key, value := range c.options.Settings { // order does not matter: the keys differ, and the last line wins
		line(key, "%s", value)
	}
	return b.String()
}

// aclProperties make the nodes log in to each other, because they must be super users and the clients must not.
const aclProperties = `authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
super.users=User:node
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.internal.plain.sasl.jaas.config=` + nodeLogin + `
listener.name.controller.plain.sasl.jaas.config=` + nodeLogin + "\n"

// SuperUser is the name and the password of the nodes' user.
const SuperUser = "node"

const loginProperties = `allow.everyone.if.no.acl.found=false
listener.name.plaintext.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
listener.name.plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.plaintext.plain.sasl.jaas.config=` + nodeLogin + "\n"

const nodeLogin = `org.apache.kafka.common.security.plain.PlainLoginModule required ` +
	`username="node" password="node" user_node="node";`

func local(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
