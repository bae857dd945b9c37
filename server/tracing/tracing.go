// Package tracing sets up the OpenTelemetry SDK from the standard OTEL_* environment variables. No other package of Connect links
// the SDK. It does not import package server, so clients can use it too.
package tracing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// Start creates a provider that exports spans with OTLP over HTTP, and installs it and the W3C propagators globally. It returns a
// no-op provider and installs nothing if neither an endpoint nor an exporter is set, OTEL_SDK_DISABLED is true, or
// OTEL_TRACES_EXPORTER is none.
//
// Call shutdown before the program exits, to export the remaining spans. A program that ends with server.Main need not call it.
func Start(ctx context.Context) (provider trace.TracerProvider, shutdown func(context.Context) error, err error) {
	exporterName := setting("OTEL_TRACES_EXPORTER")
	isConfigured := exporterName != "" || setting(exporterVariable("ENDPOINT")) != ""
	if !isConfigured || exporterName == "none" || setting("OTEL_SDK_DISABLED") == "true" {
		return noop.NewTracerProvider(), func(context.Context) error { return nil }, nil
	}

	// The SDK replaces invalid values with defaults, and would then sample everything.
	uploader, err := newUploader()
	err = errors.Join(err, checkRatio(),
		checkOneOf("OTEL_TRACES_EXPORTER", "otlp", "none"),
		checkOneOf(exporterVariable("PROTOCOL"), "http/protobuf"),
		checkOneOf(exporterVariable("COMPRESSION"), "gzip", "none"),
		checkOneOf("OTEL_PROPAGATORS", "tracecontext", "tracecontext,baggage", "baggage,tracecontext"),
		checkOneOf("OTEL_TRACES_SAMPLER", "always_on", "always_off", "traceidratio",
			"parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio"))
	if err != nil {
		return nil, nil, fmt.Errorf("tracing: %w", err)
	}
	exporter, err := otlptrace.New(ctx, uploader)
	if err != nil {
		return nil, nil, fmt.Errorf("tracing: %w", err)
	}
	p := sdk.NewTracerProvider(sdk.WithBatcher(exporter))
	otel.SetTracerProvider(p)
	var propagator propagation.TextMapPropagator = propagation.TraceContext{}
	if setting("OTEL_PROPAGATORS") != "tracecontext" {
		propagator = propagation.NewCompositeTextMapPropagator(propagator, propagation.Baggage{})
	}
	otel.SetTextMapPropagator(propagator)
	return p, p.Shutdown, nil
}

func value(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// setting returns the value of a case-insensitive variable.
func setting(name string) string { return strings.ToLower(value(name)) }

// exporterVariable returns the name of the variable that sets an option of the exporter. The one for traces takes precedence.
func exporterVariable(option string) string {
	if name := "OTEL_EXPORTER_OTLP_TRACES_" + option; setting(name) != "" {
		return name
	}
	return "OTEL_EXPORTER_OTLP_" + option
}

func checkOneOf(name string, allowed ...string) error {
	if value := setting(name); value != "" && !slices.Contains(allowed, value) {
		return fmt.Errorf("%s = %q: want one of %q", name, value, allowed)
	}
	return nil
}

func checkRatio() error {
	value := cmp.Or(setting("OTEL_TRACES_SAMPLER_ARG"), "1")
	ratio, err := strconv.ParseFloat(value, 64)
	isValid := err == nil && ratio >= 0 && ratio <= 1
	if !isValid && strings.HasSuffix(setting("OTEL_TRACES_SAMPLER"), "traceidratio") {
		return fmt.Errorf("OTEL_TRACES_SAMPLER_ARG = %q: want a number from 0 to 1", value)
	}
	return nil
}
