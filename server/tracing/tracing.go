// Package tracing sets up the OpenTelemetry SDK from the standard OTEL_* environment variables. No other package of Connect links
// the SDK. It does not import package server, so clients can use it too.
//
// The Go client and the receiving node each record a span with the command's name. Its descendants are "forward" (the round trip to
// the leader), "commit" (queueing, fsync and replication), "apply", and "effect NAME" for each attempt.
//
// Trace context never enters the log. The leader keeps 4,096 links per outbox, and loses them at an election. An effect without a link,
// such as one added by a timer or an unsampled write, starts its own trace. A trace stops at a node that has tracing off. Nodes ignore
// malformed headers, a tracestate above 512 bytes, and baggage.
//
// The SDK's resource, sampler, limit and batch variables apply; an invalid sampler records everything. OTEL_TRACES_EXPORTER may be otlp
// or none, OTEL_PROPAGATORS tracecontext, baggage or none, and the only protocol is http/protobuf. ENDPOINT, HEADERS, TIMEOUT,
// COMPRESSION, CERTIFICATE, CLIENT_CERTIFICATE and CLIENT_KEY take the prefix OTEL_EXPORTER_OTLP_ or OTEL_EXPORTER_OTLP_TRACES_.
// The exporter retries temporary failures, and is tested against the OpenTelemetry Collector.
package tracing

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/connectraft/connect/internal/system/escape"
	"github.com/connectraft/connect/internal/system/spans"
)

// Start creates a provider that exports spans with OTLP over HTTP, and installs it and the W3C propagators globally. It returns a
// no-op provider if neither an endpoint nor an exporter is set, OTEL_SDK_DISABLED is true, or OTEL_TRACES_EXPORTER is none.
//
// No setting causes an error. Start warns of an unsupported value and ignores it; an unusable endpoint or certificate leaves tracing
// off. Warnings and export errors go to the first of these that exists: the handler passed to otel.SetErrorHandler, the logger of
// an open server, the logger passed to slog.SetDefault, and stderr, as JSON.
//
// Call shutdown before the program exits, to export the remaining spans. A program that ends with server.Main need not call it.
func Start(ctx context.Context) (provider trace.TracerProvider, shutdown func(context.Context) error, err error) {
	exporter, err := newExporter(ctx)
	if err != nil {
		warn("tracing is off: %w", err)
	}
	if exporter != nil || value("OTEL_PROPAGATORS") != "" {
		installPropagators()
	}
	if exporter == nil {
		return noop.NewTracerProvider(), func(context.Context) error { return nil }, nil
	}
	installErrorHandler() // the SDK itself warns of invalid resource variables
	checkSampler()
	p := sdk.NewTracerProvider(sdk.WithBatcher(exporter, batchOptions), sdk.WithRawSpanLimits(spanLimits()))
	otel.SetTracerProvider(p)
	return p, p.Shutdown, nil
}

// checkSampler warns of invalid sampler variables. The SDK names neither them nor their values, and accepts NaN.
func checkSampler() {
	choices("OTEL_TRACES_SAMPLER", "always_on", "always_off", "traceidratio",
		"parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio")

	text := cmp.Or(value("OTEL_TRACES_SAMPLER_ARG"), "1")
	ratio, err := strconv.ParseFloat(text, 64)
	if isValid := err == nil && ratio >= 0 && ratio <= 1; !isValid {
		warn("OTEL_TRACES_SAMPLER_ARG is %q: want a ratio from 0 to 1", text)
	}
}

// newExporter returns nil if tracing is off.
func newExporter(ctx context.Context) (*otlptrace.Exporter, error) {
	if slices.Contains(choices("OTEL_SDK_DISABLED", "true", "false"), "true") {
		return nil, nil
	}
	for _, name := range []string{"OTEL_CONFIG_FILE", "OTEL_EXPERIMENTAL_CONFIG_FILE", "OTEL_ENTITIES", "OTEL_LOG_LEVEL"} {
		if value(name) != "" {
			warn("ignoring %s, which is not supported", name)
		}
	}
	exporters := choices("OTEL_TRACES_EXPORTER", "otlp", "none")
	isConfigured := len(exporters) > 0 || value(exporterVariable("ENDPOINT")) != ""
	if !isConfigured || slices.Contains(exporters, "none") {
		return nil, nil
	}
	uploader, err := newUploader()
	if err != nil {
		return nil, err
	}
	return otlptrace.New(ctx, uploader)
}

func installPropagators() {
	names := choices("OTEL_PROPAGATORS", "tracecontext", "baggage", "none")
	includes := func(name string) bool { return len(names) == 0 || slices.Contains(names, name) }
	var propagators []propagation.TextMapPropagator
	if includes("tracecontext") {
		propagators = append(propagators, propagation.TraceContext{})
	}
	if includes("baggage") {
		propagators = append(propagators, propagation.Baggage{})
	}
	otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator(propagators...))
	spans.IgnoreTraceparent.Store(!includes("tracecontext"))
}

// initialHandler and initialLogger are the defaults, which write plain text.
var initialHandler, initialLogger = otel.GetErrorHandler(), slog.Default()

// installErrorHandler keeps a handler that the program has installed.
func installErrorHandler() {
	if otel.GetErrorHandler() == initialHandler {
		otel.SetErrorHandler(otel.ErrorHandlerFunc(logError))
	}
}

func logError(err error) {
	logger := cmp.Or(spans.Logger.Load(), slog.Default())
	if logger == initialLogger { // Start runs before server.Main reads output.format, and plain text would break a JSON log
		logger = slog.New(slog.NewJSONHandler(escape.Writer{Raw: os.Stderr}, nil))
	}
	logger.Warn("OpenTelemetry error", "error", err)
}

func warn(format string, args ...any) {
	installErrorHandler()
	otel.Handle(fmt.Errorf(format, args...))
}
