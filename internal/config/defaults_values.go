package config

// LatestDefault returns the value that the latest set of defaults gives a key, as a file would have it. It returns nil
// if that set keeps the value of the first.
func LatestDefault(key string) (value any) {
	for _, d := range laterDefaults() {
		if d.path == key {
			value = d.value
		}
	}
	if d, ok := value.(Duration); ok {
		return d.String()
	}
	return value
}
