using GrainKeeper.Contracts.Transactions;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Orleans.Tests.Frozen;

/// <summary>Opens the grain states in <c>tests/Fixtures</c>, which <see cref="FrozenBank"/> has stored.</summary>
[Trait("Tier", "Full")]
public sealed class FrozenGrainStateTests
{
    public static TheoryData<string, string> Formats
    {
        get
        {
            TheoryData<string, string> all = [];
            foreach (var release in Fixtures.Releases.Where(r => Fixtures.IsSince(r, "0.10.0")))
            {
                all.Add(release, FrozenBank.Json);
                all.Add(release, FrozenBank.Binary);
            }

            return all;
        }
    }

    [Theory]
    [MemberData(nameof(Formats))]
    public async Task States_of_a_release_open_and_take_part_in_transactions(string release, string format)
    {
        using var root = new TemporaryDirectory();
        using var log = new RecordingLoggerProvider();
        Fixtures.Extract(release, "grains", root.Path);
        var ports = LoopbackPorts.Take(2);
        await using var bank = await FrozenBank.StartAsync(root.Below(format), format, ports[0], ports[1], log);

        Assert.Equal((30, 30, 30, 7), await ReadAsync(bank.Grains));
        await bank.AddAsync(5);
        await Eventually.Is(async () => await ReadAsync(bank.Grains) == (35, 35, 35, 7), "the grains have added 5");
    }

    [Theory]
    [MemberData(nameof(Formats))]
    public async Task Documented_values_in_the_states_of_a_release_open(string release, string format)
    {
        using var root = new TemporaryDirectory();
        Fixtures.Extract(release, "grains", root.Path);
        using var host = new HostBuilder().UseOrleans(silo => silo.UseLocalhostClustering()).Build();

        var values = new BinaryData(await File.ReadAllBytesAsync(root.Below(format, "values")));
        Assert.Equal(
            FrozenValues.Of(format),
            FrozenValues.PermissiveSerializerOf(format, host.Services).Deserialize<object[]>(values));
    }

    [Fact]
    public void Each_public_type_that_has_left_an_assembly_is_found_by_its_stored_name()
    {
        var types = typeof(TransactionNo).Assembly.GetExportedTypes();

        Assert.All(types.Where(type => !IsIn(type, "GrainKeeper.Common")), type =>
        {
            var assembly = IsIn(type, "GrainKeeper.Core") ? "GrainKeeper.Core" : "GrainKeeper.Messages";
            Assert.Equal(type, Type.GetType($"{type.FullName}, {assembly}"));
        });

        static bool IsIn(Type type, string space) => type.FullName!.StartsWith(space + ".", StringComparison.Ordinal);
    }

    private static async Task<(int Typed, int Bytes, int Applied, int Prepared)> ReadAsync(IGrainFactory grains) => (
        (await grains.GetGrain<IParticipantGrain<Savings>>("alice").ReadAsync()).Balance,
        await grains.GetGrain<IFrozenBytesGrain>("bob").Read(),
        await grains.GetGrain<IFrozenEnlistedGrain>("applied").Add(0),
        await grains.GetGrain<IFrozenEnlistedGrain>("prepared").Add(0));
}
