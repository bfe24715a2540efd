using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Standby;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests the files whose released format has no checksum.</summary>
public sealed class SmallFileTests : IDisposable
{
    private const string List = "server.1=10.0.0.1:2888:3888:participant;0.0.0.0:2181\n"
        + "server.2=10.0.0.2:2888:3888:participant\nversion=100000005";

    private readonly string _directory = Directory.CreateTempSubdirectory().FullName;

    private string ListPath => Path.Combine(_directory, EnsembleDirectory.FileName);

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    [Trait("Tier", "Full")]
    public void No_flipped_bit_or_truncation_changes_the_server_list()
    {
        Load().Learn(Membership.Parse(List));
        ForEachDamage(ListPath, () => Assert.Equal(List, TextOf(Load())));
        Assert.Equal((ListPath, null), (Load().Repair(), Load().Repair()));
        Assert.Equal(List + "\n", File.ReadAllText(ListPath));
    }

    [Theory]
    [InlineData("10.0.0.2", "other.example", false)]
    [InlineData("10.0.0.2", "10.0.0.3", true)]
    [InlineData("participant\nversion=1", "observer\nversion=2", false)]
    public void Edited_address_or_list_of_an_earlier_version_is_used(string old, string changed, bool isConfigured)
    {
        Load().Learn(Membership.Parse(List));
        var edited = List.Replace(old, changed, StringComparison.Ordinal);
        File.WriteAllText(ListPath, edited + "\n");

        var ensemble = Load(isConfigured ? edited : List);

        Assert.Equal((edited, null), (TextOf(ensemble), ensemble.Repair()));
        FileFault.Zeroed.ApplyTo(ListPath);
        Assert.Equal(edited, TextOf(Load()));
    }

    [Fact]
    public void Number_survives_damage_and_a_write_by_an_earlier_version()
    {
        NumberFile.Write(_directory, "n", 1_790_000_000);
        ForEachDamage(Path.Combine(_directory, "n"), AssertNumber);
        Assert.NotNull(NumberFile.Repair(_directory, "n"));
        ForEachDamage(Path.Combine(_directory, "n.copy"), AssertNumber);
        Assert.NotNull(NumberFile.Repair(_directory, "n"));

        File.WriteAllText(Path.Combine(_directory, "n"), "1790000001");
        Assert.Equal(1_790_000_001, NumberFile.Read(_directory, "n"));

        void AssertNumber() => Assert.Equal(1_790_000_000, NumberFile.Read(_directory, "n"));
    }

    [Fact]
    public void Damaged_bound_of_a_standby_is_unknown()
    {
        StoredBound.Write(_directory, 5, 1, new StoredBound(1_000, 2_000));
        Assert.Equal(new StoredBound(1_000, 2_000), StoredBound.Read(_directory, 5, 1));
        ForEachDamage(Path.Combine(_directory, "standby-bound"), () => Assert.Null(StoredBound.Read(_directory, 5, 1)));
    }

    private static void ForEachDamage(string path, Action check)
    {
        var bytes = File.ReadAllBytes(path);
        using var file = File.OpenHandle(path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        for (var bit = 0; bit < bytes.Length * 8; bit++)
        {
            RandomAccess.Write(file, [(byte)(bytes[bit / 8] ^ (1 << (bit % 8)))], bit / 8);
            check();
            RandomAccess.Write(file, bytes, 0);
        }

        for (var length = bytes.Length - 1; length >= 0; length--)
        {
            RandomAccess.SetLength(file, length);
            check();
        }
    }

    private static string TextOf(EnsembleDirectory ensemble) =>
        MembershipListFormat.Format(ensemble.List.Servers, ensemble.Quorum.Version);

    private EnsembleDirectory Load(string configured = List)
    {
        var list = MembershipListFormat.Parse(configured) with { Version = Zxid.Zero };
        return new EnsembleDirectory(list.Servers, list.ToQuorum(), _directory);
    }
}
