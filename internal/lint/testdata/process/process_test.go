package process_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"reflect"
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
)

// TestMain prints the settings of the process as a JSON object. It is a test binary because a package may act only in those.
func TestMain(*testing.M) {
	settings := map[string]string{
		"log":             fmt.Sprint(log.Flags(), log.Prefix(), log.Writer() == os.Stderr),
		"slog":            fmt.Sprintf("%T %v", slog.Default().Handler(), slog.SetLogLoggerLevel(slog.LevelInfo)),
		"HTTP client":     fmt.Sprintf("%+v %T", *http.DefaultClient, http.DefaultTransport),
		"GC percent":      fmt.Sprint(debug.SetGCPercent(100)),
		"memory limit":    fmt.Sprint(debug.SetMemoryLimit(-1)),
		"GOMAXPROCS":      fmt.Sprint(runtime.GOMAXPROCS(0)),
		"profiles":        fmt.Sprint(runtime.MemProfileRate, runtime.SetMutexProfileFraction(-1)),
		"ignored signals": fmt.Sprint(signal.Ignored(syscall.SIGPIPE), signal.Ignored(syscall.SIGHUP)),
	}
	for _, variable := range os.Environ() {
		settings["variable "+variable] = "set"
	}
	flag.VisitAll(func(f *flag.Flag) { settings["flag "+f.Name+"="+f.Value.String()] = "set" })
	addRoutes(settings, reflect.ValueOf(http.DefaultServeMux), map[uintptr]bool{})

	if err := json.NewEncoder(os.Stdout).Encode(settings); err != nil {
		log.Fatal(err)
	}
}

// addRoutes adds the patterns that are reachable from v. It uses reflection because a ServeMux cannot list them.
func addRoutes(settings map[string]string, v reflect.Value, seen map[uintptr]bool) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() && !seen[v.Pointer()] {
			seen[v.Pointer()] = true
			addRoutes(settings, v.Elem(), seen)
		}
	case reflect.Struct:
		if v.Type().Name() == "pattern" {
			settings["route "+v.FieldByName("str").String()] = "set"
		}
		for _, field := range v.Fields() {
			addRoutes(settings, field, seen)
		}
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			addRoutes(settings, element, seen)
		}
	}
}
