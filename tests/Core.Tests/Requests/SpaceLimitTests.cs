using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>Hard quotas, the capacity of the servers, and their reserves.</summary>
public sealed class SpaceLimitTests
{
    private readonly TestLeader _leader = new();

    [Fact]
    public void Outstanding_writes_count_for_each_enclosing_quota()
    {
        _leader.Given(Quota("/a", nodes: 3), Quota("/a/b", bytes: 3), Create("/a"));
        _leader.Expect(Ok, Create("/a/b", "1"), Create("/a/b/c"), SetData("/a/b/c", "23"));

        for (var committed = 0; committed <= 3; committed++)
        {
            _leader.Expect(QuotaExceeded, Create("/a/b/d"), SetData("/a/b", "12"));
            _leader.Commit(1);
        }

        _leader.Expect(Ok, Delete("/a/b/c"), Create("/a/b/d", "23"), Create("/ab"));
    }

    [Fact]
    public void Outstanding_removal_frees_exactly_its_part_of_inner_and_outer_quotas()
    {
        _leader.Given(Quota("/a", 4, 4), Quota("/a/b", 2, 3), Create("/a"), Create("/a/b", "1"));
        _leader.Expect(Ok, Create("/a/b/c", "23"), RemoveAll("/a"));

        _leader.Expect(Ok, Create("/a"), Create("/a/b", "123"), Create("/a/b/c"));
        _leader.Expect(QuotaExceeded, Create("/a/b/d"), SetData("/a/b/c", "4"));
        _leader.Expect(Ok, Create("/a/x"));
        _leader.Expect(QuotaExceeded, Create("/a/y"));
    }

    [Fact]
    public void Exceeded_limit_does_not_refuse_writes_that_leave_its_measure_unchanged()
    {
        _leader.Given(Create("/n"), Quota("/n", nodes: 0), Create("/b", "12"), Quota("/b", bytes: 0));

        _leader.Expect(Ok, SetData("/n", "x"), SetData("/b", "34"), Create("/b/empty"));
        _leader.Expect(QuotaExceeded, Create("/n/a"), SetData("/b", "345"));
    }

    [Theory]
    [InlineData("/l", Placeholder.Mode, "Always")]
    [InlineData("/l", Placeholder.AncestorMode, "Always")]
    [InlineData("/l/_c_1-lock-", CreateMode.EphemeralSequential, "Always")]
    [InlineData("/l/lock-", CreateMode.EphemeralSequential, "WithoutGrowth")]
    [InlineData("/l/_c_1-lock-", CreateMode.PersistentSequential, "WithoutGrowth")]
    [InlineData("/grainkeeper/transactions/1/owner", CreateMode.Ephemeral, "Always")]
    [InlineData("/services/shop/1", CreateMode.Ephemeral, "Always")]
    [InlineData("/services/1", CreateMode.Ephemeral, "WithoutGrowth")]
    [InlineData("/q/takers", CreateMode.Container, "WithoutGrowth")]
    [InlineData("/orleans/clusters/c/silos/1", CreateMode.Persistent, "Always")]
    [InlineData("/orleans/clusters/c/alive/1", CreateMode.Persistent, "Always")]
    [InlineData("/orleans/clusters/c/grains/1", CreateMode.Persistent, "Half")]
    [InlineData("/orleans/services/s", CreateMode.Persistent, "Half")]
    [InlineData("/orleans/services", CreateMode.Persistent, "Half")]
    [InlineData("/farm/silos/1", CreateMode.Persistent, "WithoutGrowth")]
    [InlineData("/l/_tx_1", CreateMode.Persistent, "Always")]
    [InlineData("/app/grainkeeper", CreateMode.Persistent, "Always")]
    [InlineData("/grainkeeper/transactions", CreateMode.Persistent, "Always")]
    [InlineData("/q/items/item-0000000001", CreateMode.Persistent, "Always")]
    [InlineData("/q/items/item-", CreateMode.Persistent, "WithoutGrowth")]
    [InlineData("/q/items/other-0000000001", CreateMode.Persistent, "WithoutGrowth")]
    [InlineData("/q/other/item-0000000001", CreateMode.Persistent, "WithoutGrowth")]
    public void Reserve_is_only_for_the_recipes_of_our_own_client(string path, CreateMode mode, string use)
    {
        var foreign = _leader.Request(Create(path, mode));

        Assert.Equal(use, UseOf(foreign with { CachesReply = true }));
        Assert.Equal(mode >= Placeholder.Mode ? "Always" : "Never", UseOf(foreign));
        Assert.Equal(use == "Always" ? use : "Never", UseOf(foreign with { SessionId = 0 }));
        Assert.Equal(use == "Always" ? use : "Never", UseOf(foreign with { IsConditional = true }));

        string UseOf(WriteRequest request) => ReservePolicy.UseOf(request, TreeText.Utf8(path), mode).ToString();
    }

    [Theory]
    [InlineData("Never", 1, 1, 1, 1)]
    [InlineData("WithoutGrowth", 1, 1, 1, 1)]
    [InlineData("Half", 1, 1, 17, 8_193)]
    [InlineData("Always", 1, 1, 33, 16_385)]
    [InlineData("Half", 1_000, 1_000_000, 1_050, 1_050_000)]
    [InlineData("Always", 1_000, 1_000_000, 1_100, 1_100_000)]
    public void Reserve_is_a_tenth_of_a_limit_or_a_minimum(string use, int nodes, int bytes, int maxNodes, int maxBytes)
    {
        var usage = _leader.Given(Quota("/q", nodes, bytes)).Changes.Usage;
        var reserve = Enum.Parse<ReserveUse>(use);

        Assert.False(usage.Exceeds("/q"u8, maxNodes, maxBytes, reserve: reserve));
        Assert.True(usage.Exceeds("/q"u8, maxNodes + 1, 0, reserve: reserve));
        Assert.True(usage.Exceeds("/q"u8, 0, maxBytes + 1, reserve: reserve));
    }

    [Theory]
    [InlineData("/orleans/a")]
    [InlineData("/orleans/services")]
    public void Locks_in_the_reserve_do_not_prevent_a_multi_that_adds_no_node(string path)
    {
        _leader.CachesReply = true;
        _leader.Given(Quota("/orleans", nodes: 2), Create("/orleans"), Create("/orleans/old"));
        _leader.Given(Multi([.. Enumerable.Repeat(Create("/orleans/_c_", CreateMode.EphemeralSequential), 32)]));

        _leader.Expect(Ok, Multi(Delete("/orleans/old"), Create(path, "larger")), Multi(Delete(path)));
        _leader.Expect(QuotaExceeded, Multi(Create(path)));
    }

    [Fact]
    public void Locks_in_the_reserve_do_not_prevent_a_multi_that_adds_no_bytes()
    {
        _leader.CachesReply = true;
        _leader.Given(Quota("/q", bytes: 2), Create("/q", "12"));
        _leader.Given(Create("/q/_c_", CreateMode.EphemeralSequential, "holder"));

        _leader.Expect(QuotaExceeded, Multi(SetData("/q"), Create("/q/a", "123")));
        _leader.Expect(Ok, Multi(SetData("/q"), Create("/q/a", "12")));
        _leader.Expect(Ok, SetData("/q/a", "1"));
        _leader.Expect(QuotaExceeded, SetData("/q/a", "12"));
        _leader.CachesReply = false;
        _leader.Expect(QuotaExceeded, Multi(Delete("/q/a"), Create("/q/b", "1")));
    }

    [Fact]
    public void One_consumer_can_drain_a_queue_when_the_reserve_is_used_up()
    {
        _leader.CachesReply = true;
        _leader.Given(Create("/q"), Create("/q/items"), Create("/q/empty"), Create("/q/empty/items"));
        _leader.Given(Multi([.. Enumerable.Range(0, 40).Select(i => Create($"/q/items/{i}"))]), Quota("/q", nodes: 1));
        var enter = Create("/q/takers/_c_", CreateMode.EphemeralSequential);

        _leader.Expect(QuotaExceeded, Create("/q/takers"), Create("/q/other", Placeholder.Mode));
        _leader.Expect(QuotaExceeded, Create("/q/empty/takers", Placeholder.Mode));
        _leader.Expect(QuotaExceeded, Create("/q/items/takers", Placeholder.Mode), Create("/q/_tx_"));
        _leader.Expect(Ok, Create("/q/takers", Placeholder.Mode), Create("/q/claims", Placeholder.Mode));
        _leader.Expect(QuotaExceeded, Create("/q/takers/_c_", CreateMode.EphemeralSequential, "data"));
        _leader.Expect(QuotaExceeded, Create("/q/takers/x", CreateMode.Ephemeral));
        _leader.Expect(QuotaExceeded, Create("/q/takers/x", Placeholder.Mode));
        _leader.Expect(Ok, enter);
        _leader.Expect(QuotaExceeded, enter);
    }

    [Fact]
    public void Full_servers_accept_only_small_values_and_nodes_that_are_deleted_automatically()
    {
        var (small, large) = (new string('x', 1_024), new string('x', 1_025));
        _leader.Given(Create("/large", large)).Capacity.Set(new(PersistentData: 102, 10_000, 10_000));
        _leader.CachesReply = true;

        _leader.Expect(Ok, Create("/a"));
        _leader.Expect(SystemError, Create("/b"), Create("/t", CreateMode.PersistentTtl), SetData("/a", large));
        _leader.Expect(Ok, Create("/e", CreateMode.Ephemeral), Create("/c", CreateMode.Container), Create("/_tx_"));
        _leader.Expect(Ok, SetData("/a", small), SetData("/e", large), SetData("/large", large));
        _leader.Capacity.Set(new(0, EphemeralData: 101, 10_000));
        _leader.Expect(SystemError, Create("/f", CreateMode.Ephemeral), SetData("/c", small));
    }

    [Fact]
    public void Full_log_accepts_only_deletes()
    {
        _leader.Given(Create("/a", "x")).Capacity.Set(new(1_000, 1_000, Log: 103));
        _leader.Who = Credentials.None.ForRestore();

        _leader.Expect(Ok, SetData("/a", "y"));
        _leader.Expect(SystemError, SetData("/a"), Create("/b"), RaiseVersion(OpCode.SetAcl, "/a", 5));
        _leader.Expect(Ok, Delete("/a"));

        Assert.Equal(new AvailableCapacity(1_103, 1_103, 0), _leader.Capacity.Available);
    }
}
