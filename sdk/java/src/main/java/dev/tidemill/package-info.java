/**
 * The Tidemill client. Start with {@link dev.tidemill.Client}. The generated stubs are in the
 * package {@code tidemill.v1}.
 */
package dev.tidemill;
