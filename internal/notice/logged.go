package notice

import "log/slog"

// Logged passes a transport's log to a layer above that has no Config, such as a Mux. The transport embeds Logged under an
// unexported alias, so that its API does not grow.
type Logged struct{ log *slog.Logger }

// NewLogged returns the value to embed.
func NewLogged(log *slog.Logger) Logged { return Logged{log} }

func (l Logged) logger() *slog.Logger { return l.log }

// LogOf returns the log of a value that embeds [Logged]. For any other value it returns a silent log.
func LogOf(v any) *slog.Logger {
	if l, ok := v.(interface{ logger() *slog.Logger }); ok {
		return l.logger()
	}
	return slog.New(slog.DiscardHandler)
}
