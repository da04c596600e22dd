package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// releasedFile is a way in which a user of 0.11.0 has come by a file.
type releasedFile struct {
	name      string
	write     func(u *loadedUpgrade)
	states    []string // in which the release leaves the connector
	hasEvents bool
	// hasTextKeys means that the release sends the bytea keys of events as text, so check must ask for binary-key.
	hasTextKeys bool
}

// loadedUpgrade is a ledger whose connector 0.11.0 has set up, with only the rights that its check prints.
type loadedUpgrade struct {
	*ledger
	user *renter
	file releasedFile
	old  string // the binary

	load            *snapWriters
	leader, standby *harness.Proc // of the release, if they run
	reads           int           // how often a row may have been read
}

// The steps are those of "Upgrade from 0.11.0" in the changelog.
//
//test:extended
func TestAnUpgradeUnderLoadLosesRepeatsAndMovesNothing(t *testing.T) {
	t.Parallel()
	files := []releasedFile{
		{name: "init", write: (*loadedUpgrade).writeWithInit, states: []string{"standby", "snapshot", "recovery"}, hasEvents: true},
		{name: "migrate", write: (*loadedUpgrade).writeWithMigrate, states: []string{"standby", "recovery"}, hasEvents: true},
		{name: "deb", write: (*loadedUpgrade).editPackagedFile, states: []string{"standby"}, hasEvents: true},
		{name: "required keys", write: func(*loadedUpgrade) {}, states: []string{"snapshot", "recovery"}},
		{
			name: "required keys and outboxes", write: (*loadedUpgrade).addOutboxes, states: []string{"standby"},
			hasEvents: true, hasTextKeys: true,
		},
	}
	reach := map[string]func(*loadedUpgrade){
		"standby":  (*loadedUpgrade).streamWithStandby,
		"snapshot": (*loadedUpgrade).interruptSnapshot,
		"recovery": (*loadedUpgrade).interruptRecovery,
	}
	eachRelease(t, []string{release0110}, func(t *testing.T, release string) {
		for _, file := range files {
			for _, state := range file.states {
				t.Run(file.name+"/"+state, func(t *testing.T) {
					t.Parallel()
					u := newLoadedUpgrade(t, release, file)
					reach[state](u)
					u.checkBeforehand()
					u.restart()
					u.wantReleaseRefused()
					u.compactTopics()
					u.deleteOldDefaults()
					u.untilCaughtUp()
					u.wantEachOnce(u.reads)
				})
			}
		}
	})
}

func newLoadedUpgrade(t *testing.T, release string, file releasedFile) *loadedUpgrade {
	user := startRenter(t)
	u := &loadedUpgrade{user: user, file: file, old: harness.ReleaseBinary(t, release), reads: 1}
	u.ledger = &ledger{
		snapshotFixture: &snapshotFixture{fixture: &fixture{newTestConnector(t, user.PG, user.Kafka)}},
		hasEvents:       file.hasEvents, events: map[int][]posting{}, changes: map[int][]posting{},
	}
	user.asApp("DROP TABLE outbox, orders;" + u.schema())
	u.pg.Exec("ALTER ROLE " + user.Role + " CONNECTION LIMIT -1") // the limit is for one instance
	u.release = release
	u.set("source.dsn", user.DSN())
	file.write(u)
	u.connect()
	const allowProblems = " || [ $? = 3 ]" // migrate leaves none
	user.KafkaScript(u.shOld(0, "walrelay check --fix=kafka"+allowProblems))
	user.SQL(u.shOld(0, "walrelay check --fix=sql"+allowProblems))
	return u
}

// connect gives the file the Kafka user, and a free port for each instance.
func (u *loadedUpgrade) connect() {
	var sasl yamlMap
	failOn(u.t, yaml.Unmarshal([]byte(u.user.SASL()), &sasl))
	u.set("kafka.sasl", sasl)
	u.set("admin.listen", "127.0.0.1:0")
}

// save writes the file that commands find without -c, and returns its text.
func (u *loadedUpgrade) save() string {
	text, err := yaml.Marshal(u.config)
	failOn(u.t, err)
	return u.user.use(string(text))
}

func (u *loadedUpgrade) parse(text string) {
	u.config = nil
	failOn(u.t, yaml.Unmarshal([]byte(text), &u.config))
}

func (u *loadedUpgrade) shOld(code int, script string, texts ...string) string {
	u.t.Helper()
	u.save()
	return u.user.shWith(u.old, code, script, texts...)
}

func (u *loadedUpgrade) writeWithInit() {
	u.shOld(3, fmt.Sprintf("walrelay init --yes --name %s --dsn %s --brokers %s -o init.yaml",
		u.name, u.user.DSN(), u.kafka.Brokers()[0]))
	u.parse(u.user.sh(0, "cat init.yaml", "defaults: 2", "outbox_bytea"))
	u.topicsNameTable = true
}

// editPackagedFile takes the file that the deb installs, which spells out every default.
// It sets the required keys, and adds the outboxes.
func (u *loadedUpgrade) editPackagedFile() {
	text, err := exec.Command("git", "show", u.release+":deploy/walrelay.yaml").Output()
	failOn(u.t, err)
	required := u.config
	u.parse(string(text))
	mergeYAML(u.config, required)
	u.addOutboxes()
}

func (u *loadedUpgrade) addOutboxes() {
	var entries []any
	for _, kind := range slices.Sorted(maps.Keys(ledgerKeys)) {
		entries = append(entries, yamlMap{"table": "public.outbox_" + kind})
	}
	u.set("outbox", entries)
}

// writeWithMigrate takes over from a Debezium with an EventRouter. The file has snapshot.mode: never.
func (u *loadedUpgrade) writeWithMigrate() {
	db, err := pgconn.ParseConfig(u.user.DSN())
	failOn(u.t, err)
	connector, err := json.Marshal(yamlMap{"name": u.name, "config": debeziumserver.SourceConfig(u.name, db, map[string]string{
		"key.converter": "org.apache.kafka.connect.json.JsonConverter", "key.converter.schemas.enable": "false",
		"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
		"transforms": "outbox", "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
		"transforms.outbox.predicate": "isOutbox", "predicates": "isOutbox", "predicates.isOutbox.pattern": ".*outbox_.*",
		"predicates.isOutbox.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
	})})
	failOn(u.t, err)
	u.user.write("shop.json", string(connector))
	u.pg.Exec(fmt.Sprintf("CREATE PUBLICATION %s FOR ALL TABLES; GRANT SELECT ON ALL TABLES IN SCHEMA public TO %s;"+
		"ALTER ROLE %[2]s REPLICATION", u.name, u.user.Role))
	lsn := u.pg.Value("SELECT (lsn - '0/0')::text FROM pg_create_logical_replication_slot($1, 'pgoutput')", u.name)
	u.user.write("offsets", fmt.Sprintf(`{"offsets":[{"partition":{"server":%q},"offset":{"ts_usec":%d,"lsn":%s,`+
		`"lsn_commit":%[3]s}}]}`, u.name, time.Now().UnixMicro(), lsn))
	u.user.write("worker.properties", fmt.Sprintf(`bootstrap.servers=%s
security.protocol=SASL_PLAINTEXT
sasl.mechanism=SCRAM-SHA-256
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";`,
		u.kafka.Brokers()[0], u.name, harness.RestrictedPassword))
	const migrate = "walrelay migrate debezium --connector shop.json --worker worker.properties"
	u.shOld(0, migrate+" -o migrated.yaml --accept check") // the ACLs follow
	u.parse(u.user.sh(0, "cat migrated.yaml", "outbox_bytea", "mode: never"))
	u.connect()
	u.user.KafkaScript(u.shOld(3, "walrelay check --fix=kafka"))
	u.shOld(0, migrate+" --offsets offsets", "took over")
	u.reads = 0
}

func (u *loadedUpgrade) startStandby() *harness.Proc {
	p := u.start()
	p.WaitLog(longTimeout, exactMessage(logmsg.SlotStandby))
	return p
}

// waitNewPayment waits until a payment that has yet to be made is delivered.
func (u *loadedUpgrade) waitNewPayment() { u.waitDelivered(u.lastPayment() + 1) }

func (u *loadedUpgrade) streamWithStandby() {
	u.leader = u.start()
	waitStreaming(u.leader)
	u.standby = u.startStandby()
	u.load = u.startLoad()
	u.waitNewPayment()
}

// sendPart kills the release after it has sent some of the rows or events of all accounts, and starts the load.
func (u *loadedUpgrade) sendPart(topics []string) {
	before, _ := u.delivered(topics)
	u.set("batch.max-records", 70)
	u.set("snapshot.chunk-rows", 70)
	u.shOld(137, "export "+testhook.KillEnv+"="+testhook.KillSpec(testhook.FirstProduced, 4)+"; walrelay run")
	var sent int
	harness.WaitFor(u.t, "the records before the kill", longTimeout, func() (bool, error) {
		after, _ := u.delivered(topics)
		sent = after - before
		return sent > 0, nil
	})
	if all := len(topics) * ledgerAccounts; sent >= all {
		u.t.Fatalf("%d of %d records are sent, so nothing was interrupted", sent, all)
	}
	u.load = u.startLoad()
}

func (u *loadedUpgrade) interruptSnapshot() { u.sendPart(u.tableTopics()) }

func (u *loadedUpgrade) interruptRecovery() {
	u.untilCaughtUp()
	u.pg.Exec(u.payment(busyAccounts))
	u.untilCaughtUp()
	u.pg.CleanupSlots()
	u.payInGap()
	u.shOld(0, "walrelay recover --yes")
	u.reads++
	u.sendPart(u.topics())
}

// checkBeforehand adds the lines that the check of this build asks for, and applies its fixes.
func (u *loadedUpgrade) checkBeforehand() {
	if u.file.hasTextKeys {
		u.save()
		u.user.sh(3, "walrelay check", "public.outbox_bytea, add binary-key: false")
		for _, entry := range u.config["outbox"].([]any) {
			if entry := entry.(yamlMap); entry["table"] == "public.outbox_bytea" {
				entry["binary-key"] = false
			}
		}
	}
	u.user.SetUp(u.save())
}

// restart replaces the release, the standby first. The load continues until this build has delivered some of it.
func (u *loadedUpgrade) restart() {
	u.release = ""
	var next *harness.Proc
	if u.leader == nil {
		next = u.start()
	} else {
		u.stop(u.standby)
		next = u.startStandby()
		u.waitNewPayment()
		u.stop(u.leader)
	}
	waitStreaming(next)
	u.waitNewPayment()
	u.load.end()
	u.stop(next)
}

// wantReleaseRefused starts the release while the slot is free, and a payment waits.
func (u *loadedUpgrade) wantReleaseRefused() {
	u.pg.Exec(u.payment(busyAccounts))
	old := harness.StartProgram(u.t, u.old, u.config)
	u.user.waitRefusesCheckpoint(old)
	old.Kill()
	if _, last := u.delivered(u.tableTopics()[:1]); last == u.payments {
		u.t.Error("the release has delivered a payment after the upgrade")
	}
}

// compactTopics is the step for a file without defaults: 2. The connector then reads the tables again.
func (u *loadedUpgrade) compactTopics() {
	if u.config["defaults"] != nil {
		return
	}
	u.untilCaughtUp()
	u.wantEachOnce(u.reads)
	u.save()
	commands := regexp.MustCompile(`kafka-configs.sh .*cleanup.policy=compact.*`).
		FindAllString(u.user.sh(0, "walrelay check --fix=kafka"), -1)
	if len(commands) == 0 {
		u.t.Fatal("check prints no command that compacts a topic")
	}
	u.user.KafkaScript(strings.Join(commands, "\n"))
	u.reads++
}

// deleteOldDefaults is the last step. Without snapshot.mode, the file of migrate reads each table.
func (u *loadedUpgrade) deleteOldDefaults() {
	delete(u.config, "defaults")
	for section, keys := range map[string][]string{
		"snapshot": {"reread-limit", "delete-limit", "mode"}, "source": {"dropped-partitions"},
		"format": {"oversize"}, "audit": {"repair"},
	} {
		values, _ := u.config[section].(yamlMap)
		for _, key := range keys {
			delete(values, key)
		}
	}
}
