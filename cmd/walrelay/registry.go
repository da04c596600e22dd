package main

import (
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector/credentials"
	"github.com/walrelay/walrelay/internal/routing/registry"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/schema"
)

// setEncoding applies format.key, format.value and format.schema-registry.
func setEncoding(o *router.Options, f config.Format, creds *credentials.Provider, log zerolog.Logger) {
	o.Encoding = router.Encoding{Key: schema.Format(f.Key), Value: schema.Format(f.Value), Subject: f.Registry.Subject}
	o.Encoding.Connect = f.KafkaConnect == config.ConnectAlways
	o.Encoding.ConnectAuto = f.KafkaConnect == config.ConnectAuto
	if !f.UsesRegistry() {
		return
	}
	options := registry.Options{
		URL: f.Registry.URL, Compatibility: f.Registry.Level(), Credentials: creds.Registry,
		Logger: log.With().Str("component", "registry").Logger(),
	}
	if f.Registry.Kind == config.RegistryGlue {
		options.Glue = &registry.Glue{Region: f.Registry.Region, Registry: f.Registry.Registry, Keys: creds.Glue}
	}
	o.Encoding.Registry = registry.New(options)
	if f.Registry.OnIncompatible == config.OnErrorDeadLetter {
		o.DeadLetterOn = append(slices.Clip(o.DeadLetterOn), router.ReasonIncompatible)
	}
	if v := o.Encoding.Value; v == schema.Avro || v == schema.Protobuf {
		o.ToastMarker = &f.TOASTMarker // an omitted column would read as NULL
	}
}

// registryOf returns the client of the schema registry, or nil if none is used.
func registryOf(o router.Options) *registry.Client {
	client, _ := o.Encoding.Registry.(*registry.Client)
	return client
}
