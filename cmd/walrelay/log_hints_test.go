package main

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint/advise"
)

func TestTheLogCompletesOnlyItsRemedies(t *testing.T) {
	const command = "walrelay verify -c FILE"
	var out strings.Builder
	log := zerolog.New(hintWriter{&out, advise.Local{File: "shop.yaml"}})
	log.Info().Str("key", command).Str("table", `,"hint":"`+command+`"`).Str("hint", command).Send()
	if got := out.String(); strings.Count(got, command) != 2 || !strings.Contains(got, `"hint":"walrelay verify -c shop.yaml"}`) {
		t.Errorf("the line is %s", got)
	}
}
