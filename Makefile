# Shortcuts for the project's scripts. .github/CONTRIBUTING.md describes the checks.
.PHONY: help test lint ci bench generate

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "make %-9s %s\n", $$1, $$2 }' Makefile

test: ## run the quick tests
	go test ./...

lint: ## check the format, the generated code and the API list, and run vet and staticcheck
	.ci/run format generated vet staticcheck api

ci: ## run the gate, or what ARGS names, as in ARGS=release
	.ci/run $(ARGS)

bench: ## compare a single store with its rivals, or run what ARGS names (see bench/README.md)
	go -C bench run . $(or $(ARGS),single)

generate: ## generate the Go code of the protocols
	go -C tools run ./protogen
