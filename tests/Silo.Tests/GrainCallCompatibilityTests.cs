using System.Text;
using System.Text.Json;
using GrainKeeper.Contracts.Servers;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Serialization;

namespace GrainKeeper.Silo.Tests;

/// <summary>
/// Tests the records that are sent in grain calls. <c>testdata/messages.txt</c> contains the samples as version 0.1.0 encodes them.
/// </summary>
[Trait("Tier", "Full")]
public sealed class GrainCallCompatibilityTests
{
    [Fact]
    public async Task Grain_call_records_are_compatible_with_version_4f6844a()
    {
        await using var services = new ServiceCollection().AddSerializer(b => b.AddAssembly(typeof(IServerInfoGrain).Assembly)).BuildServiceProvider();
        var serializer = services.GetRequiredService<Serializer>();
        var earlier = await File.ReadAllLinesAsync(Path.Combine(AppContext.BaseDirectory, "testdata", "messages.txt"));
        Assert.Equal(MessageSamples.All.Length, earlier.Length);
        foreach (var (sample, bytes) in MessageSamples.All.Zip(earlier.Select(Convert.FromHexString)))
        {
            Assert.Equal(JsonSerializer.Serialize(sample), JsonSerializer.Serialize(serializer.Deserialize<object>(bytes), sample.GetType()));

            // Newer fields come before the last byte, which ends the record. Earlier versions skip them.
            var now = serializer.SerializeToArray<object>(sample);
            Assert.Equal(Convert.ToHexString(bytes[..^1]), Convert.ToHexString(now[..(bytes.Length - 1)]));
            Assert.Equal(bytes[^1], now[^1]);
            Assert.DoesNotContain("GrainKeeper", Encoding.Latin1.GetString(now), StringComparison.Ordinal);
        }
    }
}
