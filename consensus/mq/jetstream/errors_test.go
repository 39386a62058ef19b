package jetstream

import (
	"errors"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	natsjs "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

// The errors come from the constructors of the server, so a changed code or text fails here.
func TestErrorsOfTheServerMapByTheirCode(t *testing.T) {
	for want, responses := range map[error][]*server.ApiError{
		coterie.ErrOverloaded: {
			server.NewJSAccountResourcesExceededError(), server.NewJSInsufficientResourcesError(),
			server.NewJSMaximumConsumersLimitError(), server.NewJSMaximumStreamsLimitError(),
			server.NewJSMemoryResourcesExceededError(), server.NewJSStorageResourcesExceededError(),
			server.NewJSStreamStoreFailedError(server.ErrMaxMsgs), server.NewJSStreamStoreFailedError(server.ErrMaxBytes),
			server.NewJSStreamTooManyRequestsError(), server.NewJSStreamWrongLastSequenceConstantError(),
			server.NewJSStreamDuplicateMessageConflictError(),
		},
		coterie.ErrTooLarge: {
			server.NewJSStreamMessageExceedsMaximumError(), server.NewJSStreamHeaderExceedsMaximumError(),
			server.NewJSStreamStoreFailedError(server.ErrMsgTooLarge), server.NewJSAtomicPublishTooLargeBatchError(1),
		},
		coterie.ErrNoQuorum: {
			server.NewJSClusterNotAvailError(), server.NewJSClusterNotLeaderError(), server.NewJSStreamOfflineError(),
			server.NewJSConsumerOfflineError(), server.NewJSAtomicPublishIncompleteBatchError(),
			server.NewJSClusterNoPeersError(errors.New("peer offline")),
		},
		coterie.ErrUnknownOutcome: {server.NewJSStreamStoreFailedError(errors.New("input/output error"))},
		errors.ErrUnsupported: {
			server.NewJSNotEnabledError(), server.NewJSNotEnabledForAccountError(), server.NewJSStreamReplicasNotSupportedError(),
			server.NewJSStreamMaxBytesRequiredError(), server.NewJSAtomicPublishDisabledError(), server.NewJSRequiredApiLevelError(),
		},
		mq.ErrNotFound: {
			server.NewJSStreamNotFoundError(), server.NewJSConsumerNotFoundError(), server.NewJSNoMessageFoundError(),
			server.NewJSSequenceNotFoundError(1), server.NewJSStreamMsgDeleteFailedError(server.ErrStoreMsgNotFound),
			server.NewJSStreamMsgDeleteFailedError(server.ErrStoreEOF),
		},
		mq.ErrInvalid:  {server.NewJSStreamInvalidConfigError(errors.New("bad")), server.NewJSStreamSealedError()},
		mq.ErrConflict: {server.NewJSStreamWrongLastSequenceError(1)},
	} {
		for _, a := range responses {
			api := &natsjs.APIError{Code: a.Code, ErrorCode: natsjs.ErrorCode(a.ErrCode), Description: a.Description}
			require.ErrorIs(t, translate(api, coterie.ErrUnknownOutcome), want)
		}
	}
}
