using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Transactions.Acceptors;
using GrainKeeper.Silo.Membership;
using Microsoft.Extensions.Time.Testing;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests the incarnation numbers that distinguish the starts of a server for its peers, Orleans, ballots and session ids.</summary>
public sealed class IncarnationNumberTests : IDisposable
{
    // The clock at successive starts: correct; one hour earlier; the same time again; long before any release; far in the future; corrected again.
    private static readonly DateTimeOffset[] Clocks =
    [
        new(2026, 5, 1, 12, 0, 0, TimeSpan.Zero), new(2026, 5, 1, 11, 0, 0, TimeSpan.Zero), new(2026, 5, 1, 11, 0, 0, TimeSpan.Zero), new(1970, 1, 1, 0, 0, 1, TimeSpan.Zero),
        new(2071, 1, 1, 0, 0, 0, TimeSpan.Zero), new(2026, 5, 1, 12, 1, 0, TimeSpan.Zero), new(9999, 12, 31, 0, 0, 0, TimeSpan.Zero), new(2026, 5, 1, 12, 2, 0, TimeSpan.Zero),
    ];

    private readonly string _directory = Directory.CreateTempSubdirectory("gk-starts-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public void Silo_generations_increase_despite_clock_changes()
    {
        var generations = Clocks.Select(c => GenerationFile.Next(_directory, new FakeTimeProvider(c))).ToList();
        AssertGrow([0, .. generations.Select(g => (long)g)]);

        // This is Orleans' own generation for that time, so that a server of an earlier version can continue from it.
        Assert.Equal((Clocks[0] - new DateTimeOffset(2022, 1, 1, 0, 0, 0, TimeSpan.Zero)).TotalSeconds, generations[0]);
    }

    [Fact]
    public void Replica_incarnations_increase_despite_clock_changes_and_fit_into_42_bits()
    {
        var numbers = Clocks.Select(c => IncarnationFile.Next(_directory, c.ToUnixTimeMilliseconds())).ToList();
        AssertGrow([0, .. numbers]);
        Assert.Equal(Clocks[0].ToUnixTimeMilliseconds(), numbers[0]);
        Assert.InRange(numbers[^1], 0, (1L << 42) - 1);
    }

    [Fact]
    public void Next_incarnation_is_greater_than_the_given_minimum() =>
        Assert.InRange(IncarnationFile.Next(_directory, 1_000, atLeast: 5_000_000), 5_000_001, long.MaxValue);

    [Fact]
    public void First_incarnation_of_an_acceptor_is_greater_than_that_of_the_root_tree()
    {
        var root = Directory.CreateDirectory(Path.Combine(_directory, "root")).FullName;
        var used = IncarnationFile.Next(root, Clocks[4].ToUnixTimeMilliseconds());
        Directory.CreateDirectory(Path.Combine(_directory, ".acceptor"));
        var acceptor = new AcceptorDirectory(new()
        {
            Self = new ServerId(1),
            ClusterId = "test",
            Configuration = new QuorumConfiguration(Zxid.Zero, [new Member(new ServerId(1), MemberRole.Participant)]),
            DataDirectory = _directory,
        });

        AssertGrow([used, acceptor.NextIncarnation()]);
    }

    private static void AssertGrow(IReadOnlyList<long> numbers) => Assert.All(numbers.Zip(numbers.Skip(1)), n => Assert.True(n.First < n.Second, $"{n.Second} follows {n.First}"));
}
