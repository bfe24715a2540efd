using System.IO.Pipelines;
using GrainKeeper.Silo.Endpoint;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests the limits on the number and duration of pending handshakes.</summary>
public sealed class HandshakeLimiterTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    [Fact]
    public void Handshake_limiter_rejects_new_handshakes_until_a_pending_one_ends()
    {
        using var handshakeLimiter = new HandshakeLimiter(2, 60_000);
        using var first = handshakeLimiter.TryBegin(new Pipe().Reader);
        using var second = handshakeLimiter.TryBegin(new Pipe().Reader);
        Assert.NotNull(first);
        Assert.NotNull(second);
        Assert.Null(handshakeLimiter.TryBegin(new Pipe().Reader));

        // The end of a handshake counts once, even if it is reported repeatedly or an older handshake is still pending.
        second.End();
        second.End();
        using var third = handshakeLimiter.TryBegin(new Pipe().Reader);
        Assert.NotNull(third);
        Assert.Null(handshakeLimiter.TryBegin(new Pipe().Reader));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Handshake_timeout_cancels_only_reads_of_expired_handshakes()
    {
        using var handshakeLimiter = new HandshakeLimiter(10, 200);
        var (silent, late) = (new Pipe(), new Pipe());
        Pipe early;
        PendingHandshake first;
        do
        {
            // Repeats this if a pause of the machine has let the handshake expire.
            early = new Pipe();
            first = handshakeLimiter.TryBegin(early.Reader)!;
            first.End();
        }
        while (first.HasExpired);

        using var second = handshakeLimiter.TryBegin(silent.Reader)!;
        var reading = early.Reader.ReadAsync().AsTask();
        Assert.True((await silent.Reader.ReadAsync().AsTask().WaitAsync(Timeout)).IsCanceled);
        Assert.Equal((false, true), (first.HasExpired, second.HasExpired));
        second.End();

        // The timer continues to work for handshakes that start after a pause.
        using var third = handshakeLimiter.TryBegin(late.Reader)!;
        Assert.True((await late.Reader.ReadAsync().AsTask().WaitAsync(Timeout)).IsCanceled);
        Assert.True(third.HasExpired);
        Assert.False(reading.IsCompleted);
    }
}
