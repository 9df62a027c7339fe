package main

import (
	"testing"

	"github.com/replkv/replkv/bench/reader/readertest"
	"github.com/replkv/replkv/bench/system/systemtest"
)

func TestSystem(t *testing.T) { systemtest.Run(t, open) }

func TestReader(t *testing.T) { readertest.Run(t, openSingle) }
