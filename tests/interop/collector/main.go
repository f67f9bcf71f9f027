// The OTLP receiver of the OpenTelemetry Collector, by itself. It takes spans over HTTP, in any encoding that the Collector takes, and
// prints each as a line of JSON. Usage: collector HOST:PORT; it ends with its input.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync"

	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	nometrics "go.opentelemetry.io/otel/metric/noop"
	notraces "go.opentelemetry.io/otel/trace/noop"
	"go.uber.org/zap"
)

type host struct{}

func (host) GetExtensions() map[component.ID]component.Component { return nil }

var printing sync.Mutex

func printSpans(_ context.Context, traces ptrace.Traces) error {
	printing.Lock()
	defer printing.Unlock()
	out := json.NewEncoder(os.Stdout)
	for _, resource := range traces.ResourceSpans().All() {
		for _, scope := range resource.ScopeSpans().All() {
			for _, span := range scope.Spans().All() {
				events := map[string]pcommon.Timestamp{}
				for _, event := range span.Events().All() {
					events[event.Name()] = event.Timestamp()
				}
				err := out.Encode(map[string]any{
					"service":    resource.Resource().Attributes().AsRaw()["service.name"],
					"trace":      span.TraceID().String(),
					"id":         span.SpanID().String(),
					"parent":     span.ParentSpanID().String(),
					"name":       span.Name(),
					"kind":       span.Kind().String(),
					"status":     span.Status().Code().String(),
					"start":      span.StartTimestamp(),
					"end":        span.EndTimestamp(),
					"attributes": span.Attributes().AsRaw(),
					"events":     events,
				})
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: collector HOST:PORT")
	}
	factory := otlpreceiver.NewFactory()
	config := factory.CreateDefaultConfig()
	must(confmap.NewFromStringMap(map[string]any{"protocols::http::endpoint": os.Args[1]}).Unmarshal(config))
	next, err := consumer.NewTraces(printSpans)
	must(err)
	settings := receiver.Settings{
		ID: component.NewID(factory.Type()),
		TelemetrySettings: component.TelemetrySettings{
			Logger:         zap.NewNop(),
			TracerProvider: notraces.NewTracerProvider(),
			MeterProvider:  nometrics.NewMeterProvider(),
			Resource:       pcommon.NewResource(),
		},
	}
	ctx := context.Background()
	spans, err := factory.CreateTraces(ctx, settings, config, next)
	must(err)
	must(spans.Start(ctx, host{}))
	fmt.Println("ready")
	_, err = io.Copy(io.Discard, os.Stdin)
	must(err)
	must(spans.Shutdown(ctx))
}
