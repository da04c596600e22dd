// Package tracing exports deliveries as OpenTelemetry traces. The standard OTEL_* variables configure it.
//
// Spans are made after a delivery has ended, and go into a bounded queue that drops them when it is full. So the
// collector cannot delay a delivery. Spans contain no keys, values or error texts.
package tracing
