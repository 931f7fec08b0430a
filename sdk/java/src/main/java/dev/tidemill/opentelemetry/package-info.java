/** Tracing with OpenTelemetry. An application that uses it adds opentelemetry-api itself. */
package dev.tidemill.opentelemetry;
