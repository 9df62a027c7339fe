package main

import (
	"testing"

	"github.com/replkv/replkv/bench/natskv"
	"github.com/replkv/replkv/bench/system/systemtest"
)

func TestSystem(t *testing.T) { systemtest.RunStale(t, natskv.OpenSynced) }
