// Runs the analyzers of `go vet` on packages that are loaded from source.
//
// `go vet` itself compiles every dependency first, which takes minutes for a program that imports Kubernetes.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() {
	multichecker.Main(vet.Suite...)
}
