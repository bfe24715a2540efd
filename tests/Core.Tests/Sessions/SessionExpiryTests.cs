using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;

namespace GrainKeeper.Core.Tests.Sessions;

/// <summary>Tests a leader that was elected at time 0, with a tick of 2 s and sessions with a timeout of 10 s.</summary>
public sealed class SessionExpiryTests : IInternalRequestProcessor
{
    private const int Tick = 2_000;
    private const long Dead = 0;

    private readonly SessionTracker _sessions = new(Tick);
    private readonly Dictionary<long, long> _endedAt = [];
    private long _now;

    bool IInternalRequestProcessor.HasCapacity => true;

    [Theory]
    [InlineData(50, 1, 12_000)]
    [InlineData(5_000, 1, 12_000)]
    [InlineData(20_000, 1, 28_666)]
    [InlineData(2_000, 50, 12_000)]
    [InlineData(10_000, 10, 61_000)]
    public void Expiry_waits_only_while_many_clients_reconnect_and_for_a_minute_at_most(int clients, int interval, long deadSessionEnds)
    {
        Run(clients, now => now % interval == 0 && now / interval <= clients ? now / interval : null);

        Assert.Equal(deadSessionEnds, _endedAt[Dead]);
    }

    [Fact]
    public void No_session_of_a_client_that_waits_to_reconnect_expires()
    {
        Run(30_000, now => now <= 30_000 ? now : null);

        Assert.Equal([Dead], _endedAt.Keys);
    }

    [Fact]
    public void Last_client_keeps_its_session_while_it_retries_after_an_ignored_attempt()
    {
        // The last client's first attempt times out after a third of the session timeout. The client then waits for a second before it tries again.
        Run(12_001, now => now <= 12_000 ? now : now == 12_000 + 3_333 + 1_000 ? 12_001 : null);

        Assert.Equal([Dead], _endedAt.Keys);
    }

    [Fact]
    public void Client_that_reconnects_again_and_again_postpones_nothing()
    {
        Run(1, _ => 1);

        Assert.Equal(12_000, _endedAt[Dead]);
    }

    void IInternalRequestProcessor.Submit(in WriteRequest request) => _endedAt.Add(request.SessionId, _now);

    /// <summary>Attaches the session that the function returns for each millisecond. Attached sessions stay active.</summary>
    private void Run(int clients, Func<long, long?> attaches)
    {
        for (var session = 0; session <= clients; session++)
        {
            _sessions.Track(session, 10_000, owner: null, now: 0);
        }

        var expiry = new SessionExpiry(_sessions, Tick, this, since: 0);
        for (_now = 1; _now < 70_000; _now++)
        {
            if (attaches(_now) is { } session && _sessions.TryAttach(session, new ServerId(1), _now, out _))
            {
                expiry.OnAttached(_now);
                _sessions.Renew(session, 100_000, _now);
            }

            expiry.Tick(_now);
        }
    }
}
