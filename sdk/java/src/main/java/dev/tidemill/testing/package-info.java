/** Help for the tests of applications that use Tidemill. */
package dev.tidemill.testing;
