package logmsg

// Messages of the command line and the admin server.
const (
	ProcessStarting    = "walrelay starting"
	Reloaded           = "configuration reloaded"
	ReloadRejected     = "configuration not reloaded, the previous one stays in effect; fix this and send SIGHUP again"
	ReloadNeedsRestart = "changed key needs a restart; its previous value stays in effect"
	RewindAlreadyDone  = "--from-lsn was applied by an earlier start and is recorded in the checkpoint; " +
		"to rewind again, run walrelay checkpoint set -c FILE --lsn"

	AdminListening        = "admin server listening"
	AdminAddressInUse     = "admin address in use, trying again"
	AdminStatusNotEncoded = "cannot encode status as JSON"
)

// DevRestart is printed by walrelay dev.
const DevRestart = "the tables or hidden columns have changed; restarting the connector"
