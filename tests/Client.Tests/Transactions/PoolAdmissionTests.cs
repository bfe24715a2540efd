using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The order in which works get the connections of a pool.</summary>
public sealed class PoolAdmissionTests
{
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(1);
    private readonly PoolAdmission _pool = new(3);

    [Fact]
    public async Task Works_with_one_context_get_all_places_in_their_order()
    {
        IDisposable[] places = [await EnterAsync("a"), await EnterAsync("b"), await EnterAsync("c")];
        var (fourth, fifth) = (EnterAsync("d"), EnterAsync("e"));

        places[0].Dispose();
        places[0].Dispose();

        await fourth;
        Assert.False(await IsAdmittedAsync("f"));
        places[1].Dispose();
        await fifth;
    }

    [Fact]
    public async Task Last_place_is_kept_while_a_work_has_named_a_second_context()
    {
        var first = await EnterAsync("a", named: 2);
        await EnterAsync("b");

        Assert.False(await IsAdmittedAsync("c"));
        first.Dispose();
        await EnterAsync("c");
        Assert.False(await IsAdmittedAsync("d", named: 2));
        Assert.True(await IsAdmittedAsync("d"));
    }

    [Fact]
    public async Task Work_with_a_place_overtakes_those_without_one()
    {
        IDisposable[] places = [await EnterAsync("a", 2), await EnterAsync("b", 2), await EnterAsync("a", 2)];
        var (third, second) = (EnterAsync("c", 2), EnterAsync("b", 2));

        places[0].Dispose();

        (await second).Dispose();
        places[2].Dispose();
        await third;
    }

    [Fact]
    public async Task Only_one_work_gets_a_second_place_if_each_needs_three()
    {
        var pool = new PoolAdmission(4);
        await EnterAsync("a", 3, pool);
        await EnterAsync("b", 3, pool);
        await EnterAsync("a", 3, pool);

        Assert.False(await IsAdmittedAsync("b", 3, pool));
        Assert.True(await IsAdmittedAsync("a", 3, pool));
    }

    [Fact]
    public async Task Last_of_the_works_that_block_each_other_fails_and_later_ones_leave_room()
    {
        IDisposable[] places = [await EnterAsync("a"), await EnterAsync("b"), await EnterAsync("c")];
        var (first, second) = (EnterAsync("a"), EnterAsync("b"));

        var error = await Assert.ThrowsAsync<GrainKeeperException>(() => EnterAsync("c"));
        places[2].Dispose();
        (await first).Dispose();
        (await second).Dispose();

        Assert.Contains("wait for a further one: try again, or raise Maximum Pool Size", error.Message);
        Assert.True(error is { IsTransient: true, IsNotApplied: true });
        Assert.False(await IsAdmittedAsync("d"));
    }

    [Fact]
    public async Task Work_that_needs_more_than_the_pool_is_refused()
    {
        await Task.WhenAll(EnterAsync("a", 9), EnterAsync("a", 9), EnterAsync("a", 9));

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => EnterAsync("a", 9));

        Assert.Contains("Maximum Pool Size of 3", error.Message);
    }

    [Fact]
    public async Task Wait_that_has_ended_takes_no_place()
    {
        IDisposable[] places = [await EnterAsync("a"), await EnterAsync("b"), await EnterAsync("c")];

        var late = await Assert.ThrowsAsync<GrainKeeperException>(
            () => _pool.EnterAsync("d", 1, TimeSpan.FromMilliseconds(1), default));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => _pool.EnterAsync("e", 1, Limit, new(true)));
        places[0].Dispose();

        Assert.True(late is { IsTransient: true, IsNotApplied: true });
        Assert.True(await IsAdmittedAsync("f"));
    }

    [Theory]
    [InlineData("Maximum Pool Size=7", 7)]
    [InlineData("Pooling=true", 100)]
    [InlineData("Maximum Pool Size=7;Pooling=false", null)]
    public void Drivers_report_the_size_of_their_pool(string settings, int? size)
    {
        using var postgres = new NpgsqlConnection($"Host=127.0.0.1;{settings}");
        using var mySql = new MySqlConnection($"Host=127.0.0.1;{settings}");

        Assert.Equal((size, size), (DriverEnlistment.PoolSizeOf(postgres), DriverEnlistment.PoolSizeOf(mySql)));
    }

    private Task<IDisposable> EnterAsync(string work, int named = 1, PoolAdmission? pool = null) =>
        (pool ?? _pool).EnterAsync(work, named, Limit, default);

    private async Task<bool> IsAdmittedAsync(string work, int named = 1, PoolAdmission? pool = null) =>
        await Record.ExceptionAsync(() => (pool ?? _pool).EnterAsync(work, named, TimeSpan.Zero, default)) is null;
}
