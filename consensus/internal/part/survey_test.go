package part

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStepOfARecoveryMovesTheDeadlineButNotTheQuestions(t *testing.T) {
	timer := NewSurveyTimer(time.Second, 4*time.Second)
	require.LessOrEqual(t, timer.Due(), time.Second)
	require.Equal(t, 21*time.Second, timer.Deadline())
	timer.Asked(3 * time.Second)
	timer.BeginStep(3 * time.Second)
	require.Equal(t, 23*time.Second, timer.Deadline())
	require.Equal(t, 4*time.Second, timer.Due())
	timer.AskNow(3 * time.Second)
	require.Equal(t, 3*time.Second, timer.Due())
}

func TestSurvivorThatFallsSilentCanStillVote(t *testing.T) {
	s := NewSurvivor("b")
	require.True(t, s.Silent(0, time.Hour))
	require.False(t, s.CanVote())
	s.Hear(0, SurveyAnswer{})
	require.False(t, s.Silent(time.Second, time.Second))
	require.True(t, s.Silent(time.Second+1, time.Second))
	require.True(t, s.CanVote())
	s.Hear(0, SurveyAnswer{Lost: true})
	require.False(t, s.CanVote())
}
