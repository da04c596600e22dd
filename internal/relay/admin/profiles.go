package admin

import (
	"net/http"
	"net/http/pprof"
)

// profilesPath is where Go's tools expect the profiles.
const profilesPath = "/debug/pprof/"

// newProfilesHandler serves Go's profiles. It leaves out the command line, which may have a password.
func newProfilesHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc(profilesPath, pprof.Index)
	mux.HandleFunc(profilesPath+"profile", pprof.Profile)
	mux.HandleFunc(profilesPath+"trace", pprof.Trace)
	return mux
}
