using GrainKeeper.Grains.Limits;


namespace GrainKeeper.Cluster.Tests.Clients;

/// <summary>Tests the order in which large requests are admitted.</summary>
public sealed class LargeRequestLimiterTests
{
    private const int Megabyte = 1024 * 1024;
    private readonly LargeRequestLimiter _requests = new();

    [Fact]
    public void Large_requests_that_delay_each_other_are_admitted_one_or_two_at_once()
    {
        AnswerManyClients(underWay => 12 * underWay);
        Assert.InRange(LetIn(20), 1, 2);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(100)]
    public void Large_requests_are_admitted_concurrently_if_that_does_not_slow_them_down(int took)
    {
        AnswerMany(took: 1_000);
        AnswerManyClients(_ => took);
        Assert.Equal(20, LetIn(20));
    }

    [Fact]
    public void Large_requests_are_admitted_in_order_of_arrival_regardless_of_size()
    {
        AnswerMany(took: 1_000);
        var first = _requests.RequestAdmission(Megabyte);
        var large = _requests.RequestAdmission(100L * Megabyte);
        var small = _requests.RequestAdmission(ServerLimits.LargeRequest);
        Assert.Equal((true, false, false), (first.Admitted.IsCompleted, large.Admitted.IsCompleted, small.Admitted.IsCompleted));

        _requests.End(first, 1_000);
        Assert.Equal((true, false), (large.Admitted.IsCompleted, small.Admitted.IsCompleted));
        _requests.End(large, 1_000);
        Assert.True(small.Admitted.IsCompleted);
    }

    [Fact]
    public void Ending_an_admission_early_or_twice_does_not_affect_other_requests()
    {
        AnswerMany(took: 1_000);
        var first = _requests.RequestAdmission(Megabyte);
        var gone = _requests.RequestAdmission(Megabyte);
        var last = _requests.RequestAdmission(Megabyte);
        _requests.End(gone);
        _requests.End(gone);
        Assert.False(last.Admitted.IsCompleted);

        _requests.End(first);
        _requests.End(first);
        Assert.True(last.Admitted.IsCompleted);
        Assert.Equal(Megabyte, _requests.AdmittedBytes);
    }

    [Fact]
    public void Request_that_is_never_answered_stops_blocking_others_after_a_timeout()
    {
        AnswerMany(took: 1_000);
        var stuck = _requests.RequestAdmission(Megabyte);
        var next = _requests.RequestAdmission(Megabyte);
        _requests.ReleaseStalled();
        Assert.False(next.Admitted.IsCompleted);

        _requests.ReleaseStalled(timeout: 0);
        Assert.True(next.Admitted.IsCompleted);
        Assert.Equal(Megabyte, _requests.AdmittedBytes);
        _requests.End(stuck, 5_000);
        Assert.Equal(Megabyte, _requests.AdmittedBytes);
    }

    [Fact]
    public void Closed_connection_releases_its_admissions_and_gets_no_new_ones()
    {
        AnswerManyClients(_ => 1);
        var frames = new ReadOnlyMemory<byte>[] { new byte[Megabyte] };
        var turns = new LargeRequestLimiter.Client(_requests);
        Assert.True(turns.TryAdmit(frames, Megabyte));
        turns.OnPosting();
        Assert.True(turns.TryAdmit(frames, Megabyte));
        Assert.Equal(2 * Megabyte, _requests.AdmittedBytes);

        turns.End();
        Assert.Equal(0, _requests.AdmittedBytes);
        Assert.False(turns.TryAdmit(frames, Megabyte));
    }

    [Fact]
    public void Batch_of_small_requests_is_not_limited_as_a_large_request()
    {
        var turns = new LargeRequestLimiter.Client(_requests);
        var frames = Enumerable.Repeat<ReadOnlyMemory<byte>>(new byte[1_000], 1_000).ToArray();
        Assert.True(turns.TryAdmit(frames, Megabyte));
        Assert.Equal(0, _requests.AdmittedBytes);
    }

    private void AnswerMany(long took)
    {
        for (var i = 0; i < 100; i++)
        {
            _requests.End(_requests.RequestAdmission(Megabyte), took);
        }
    }

    /// <summary>Simulates twenty clients, each of which sends a new request as soon as it has received a response.</summary>
    private void AnswerManyClients(Func<int, long> took)
    {
        var turns = Enumerable.Range(0, 20).Select(_ => _requests.RequestAdmission(Megabyte)).ToList();
        for (var i = 0; i < 1_000; i++)
        {
            var next = turns.First(t => t.Admitted.IsCompleted);
            turns.Remove(next);
            var underWay = 1 + turns.Count(t => t.Admitted.IsCompleted);
            _requests.End(next, took(underWay));
            turns.Add(_requests.RequestAdmission(Megabyte));
        }

        turns.Reverse();
        turns.ForEach(t => _requests.End(t));
    }

    private int LetIn(int asked)
    {
        var turns = Enumerable.Range(0, asked).Select(_ => _requests.RequestAdmission(Megabyte)).ToList();
        var letIn = turns.Count(t => t.Admitted.IsCompleted);
        turns.ForEach(t => _requests.End(t));
        return letIn;
    }
}
