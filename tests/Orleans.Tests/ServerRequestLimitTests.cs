using GrainKeeper.Client;
using GrainKeeper.Orleans.Nodes;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Writes to a server whose <c>jute.maxbuffer</c> is 500,000, below the limit of its client.</summary>
[Trait("Tier", "Full")]
public sealed class ServerRequestLimitTests(ParticipantSilo silo) : IClassFixture<ParticipantSilo>
{
    [Fact]
    public async Task Entry_grows_to_exactly_the_servers_limit_and_the_next_write_is_refused()
    {
        var client = silo.Services.GetRequiredService<IGrainKeeperClient>();
        var table = new NodeTable(new ProviderNamespace(client, "/limit", null), "table");
        var (key, length) = (new EntryKey(1, "entry"), 499_870);
        await table.PutAsync(key, new byte[1]);

        var error = await Assert.ThrowsAsync<OrleansException>(async () =>
        {
            for (; length < 500_000; length++)
            {
                await table.PutAsync(key, new byte[length]);
            }
        });

        Assert.Contains("500001 bytes, but the servers accept at most 500000", error.Message, StringComparison.Ordinal);
        Assert.Equal(length - 1, (await table.ReadAsync(key))?.Data?.Length);
    }
}
