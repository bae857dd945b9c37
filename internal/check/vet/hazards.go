package vet

// hazard is something that a command must not do.
type hazard struct {
	kinds kind // of the functions that must not
	// isValue says that only the result harms, so a command may log it.
	isValue      bool
	does, remedy string
	names        string // patterns of the functions and variables that do it
}

const (
	inArguments = "Perform the operation in the caller, and pass the result in the arguments."
	outside     = "Add the task to a statemachine.Outbox, or run it in a worker that watches a read. Pass external inputs as arguments."
)

var (
	zone = &hazard{write | read, true, "uses the local time zone", "Call .UTC() on the time, or .In with a zone whose name is stored in the state.",
		"time.Local time.Time.Local"}
	concurrency = &hazard{write, false, "introduces concurrency that the Raft log does not order",
		"Do the work in the command itself. Use NextWake and Wake for deferred work, and watches to notify clients.",
		"sync.WaitGroup.Go golang.org/x/sync/errgroup.Group.Go"}
	jsonMapOrder = &hazard{write | read, true, "encodes Go maps in random order", "Pass the option json.Deterministic(true).", ""}
)

// hazards is the table of rules for what commands call.
var hazards = []*hazard{
	zone,
	concurrency,
	// These functions are not rounded exactly. They use assembly or fused multiply-add on some processors.
	{write, true, "rounds differently on different processors",
		"Use integers or math/big, or compute the value in the caller and pass it in the arguments.",
		`math.Pow math.Exp* math.Log math.Log10 math.Log1p math.Log2 math.Sin* math.Cos* math.Tan* math.Asin* math.Acos* math.Atan*
		math.Hypot math.Cbrt math.Erf* math.Gamma math.Lgamma math.J0 math.J1 math.Jn math.Y0 math.Y1 math.Yn`},
	{write | read, true, "reads the local clock", "In a write, use meta.Time. In a read, return the deadline, or declare the read Volatile().",
		"time.Now time.Since time.Until"},
	{write | read, false, "waits on the local clock", "Store the deadline in a statemachine.Timers, or implement NextWake and Wake.",
		"time.Sleep time.After time.AfterFunc time.Tick time.NewTimer time.NewTicker context.WithTimeout* context.WithDeadline*"},
	{write | read, true, "is a random source",
		"Pass the value as an argument, or use a counter in the state. If the command is a read, declare it Volatile().",
		`math/rand.Int* math/rand.Uint* math/rand.Float* math/rand.Perm math/rand.Shuffle math/rand.Read math/rand.NormFloat64 math/rand.ExpFloat64
		math/rand/v2.Int* math/rand/v2.Uint* math/rand/v2.Float* math/rand/v2.Perm math/rand/v2.Shuffle math/rand/v2.N
		math/rand/v2.NormFloat64 math/rand/v2.ExpFloat64 crypto/rand.* hash/maphash.MakeSeed golang.org/x/crypto/bcrypt.GenerateFromPassword
		uuid.New uuid.NewV4 uuid.NewV7 crypto/mldsa.GenerateKey crypto/mldsa.PrivateKey.Sign
		github.com/google/uuid.New github.com/google/uuid.NewString github.com/google/uuid.NewRandom github.com/google/uuid.NewUUID
		github.com/google/uuid.NewV* github.com/oklog/ulid/v2.Make github.com/rs/xid.New github.com/segmentio/ksuid.New`},
	{write | read, true, "depends on the host or the process", "Store the setting in the state and change it with a write, or make it a constant.",
		`os.Getenv os.LookupEnv os.Environ os.ExpandEnv os.Args os.Hostname os.Getpid os.Getppid os.Getuid os.Getwd os.Executable os.User* os.TempDir
		os/user.Current flag.* github.com/spf13/pflag.* github.com/spf13/viper.Get* net.Interface*
		runtime.NumCPU runtime.NumGoroutine runtime.GOMAXPROCS runtime.GOOS runtime.GOARCH runtime.Version runtime.ReadMemStats`},
	{write | read, false, "reads local files", inArguments,
		"os.Open os.ReadFile os.ReadDir os.Stat os.Lstat os.DirFS os.Stdin io/ioutil.ReadFile io/ioutil.ReadDir path/filepath.Glob path/filepath.Walk*"},
	{write, false, "modifies local files or the environment", outside,
		`os.Create* os.OpenFile os.WriteFile os.Remove* os.Rename os.Mkdir* os.Truncate os.Setenv os.File.Write* io/ioutil.WriteFile
		io/ioutil.Temp*`},
	{write | read, false, "uses the network", outside,
		`net.Dial* net.Listen* net.Lookup* net.Conn.* net/http.Get net/http.Head net/http.Post* net/http.Client.* net/smtp.SendMail net/smtp.Dial
		net/rpc.Client.* crypto/tls.Dial* google.golang.org/grpc.ClientConn.* github.com/nats-io/nats.go.Conn.*`},
	{write | read, false, "uses a database outside the state", outside,
		"database/sql.Open database/sql.DB.* github.com/jackc/pgx/v5/pgxpool.Pool.* github.com/redis/go-redis/v9.cmdable.*"},
	{write | read, false, "runs another process", outside, "os/exec.Command* os.StartProcess"},
	{write | read, false, "calls a service, and deadlocks if the service calls itself",
		"Call the other command's function directly. Call other services from a worker.",
		"statemachine.Command.Call statemachine.Command.Start client.Client.* client.Session.*"},
	{write | read | volatile, false, "terminates the process", "Return an error, or reject the arguments in Validate.",
		"os.Exit log.Fatal* log.Logger.Fatal* runtime.Goexit"},
}

// suspectNames has the patterns of imported names by cause. Unlike hazards, it includes names that are often harmless.
var suspectNames = map[Cause]string{
	ByClock:       "time.Now time.Since time.Until",
	ByTimer:       "time.AfterFunc time.NewTimer time.NewTicker time.Tick",
	ByRandom:      "rand.* uuid.* ulid.* maphash.MakeSeed",
	ByMapOrder:    "maps.Keys maps.Values maps.All",
	ByAddress:     "unsafe.Pointer",
	ByZone:        "time.Local time.Unix time.UnixMilli time.UnixMicro time.Parse",
	ByProcess:     "os.Getpid os.Getppid os.Hostname os.Args os.Executable runtime.GOMAXPROCS runtime.NumCPU runtime.NumGoroutine",
	ByEnvironment: "os.Getenv os.LookupEnv os.Environ",
	ByOutside: "os.ReadFile os.WriteFile os.Open os.OpenFile os.Create os.Stat os.ReadDir os.Remove net.Dial net.DialTimeout " +
		"net.LookupHost net.LookupIP http.Get http.Post http.PostForm http.Head http.NewRequest http.NewRequestWithContext " +
		"smtp.SendMail exec.Command exec.CommandContext sql.Open",
}

// logging are the patterns of functions for logs and metrics. What goes into them does not come back to the command.
const logging = `log.* log/slog.* fmt.Print* print println expvar.* github.com/prometheus/* go.opentelemetry.io/* go.uber.org/zap*
	github.com/rs/zerolog* github.com/sirupsen/logrus*`

// zoned are the methods whose result depends on the zone of a time.
const zoned = `time.Time.Format time.Time.AppendFormat time.Time.String time.Time.Date time.Time.Clock time.Time.Year* time.Time.Month
	time.Time.Day time.Time.Weekday time.Time.ISOWeek time.Time.Hour time.Time.Minute time.Time.AddDate time.Time.Zone time.Time.Location`

// harm says what follows if a root of this kind meets the hazard.
func (h *hazard) harm(k kind) string {
	switch {
	case k == write && h.isValue:
		return "the result differs between nodes and between log replays"
	case k == write:
		return "the operation runs on every node and on every log replay, possibly with different results"
	case h.kinds&volatile != 0:
		return "a client that calls this read could stop the node"
	}
	return "the response is not determined by the state, so nodes return different results and watchers miss changes"
}
