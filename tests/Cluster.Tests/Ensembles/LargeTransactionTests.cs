using GrainKeeper.Client;
using GrainKeeper.Core.Tree;
using GrainKeeper.Testing;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>A leader proposes no transaction that a log or a link refuses, whichever limit a host sets.</summary>
[Trait("Tier", "Full")]
public sealed class LargeTransactionTests
{
    // Each node that inherits it adds about 0.9 MB to a transaction.
    private static readonly AclList Large = new(Enumerable.Range(0, 900)
        .Select(n => new AclEntry(Permissions.All, "digest", $"{n}:hash".PadLeft(1_000, 'u')))
        .Append(AclList.Open[0]));

    [Theory]
    [InlineData(1, 32, 40, ErrorCode.BadArguments)]
    [InlineData(1, 1_024, 80, ErrorCode.Ok)]
    [InlineData(1, 1_024, 310, ErrorCode.BadArguments)]
    [InlineData(3, 1_024, 73, ErrorCode.Ok)]
    [InlineData(3, 1_024, 74, ErrorCode.BadArguments)]
    public async Task Large_multi_is_stored_or_refused(int servers, int limitMiB, int nodes, ErrorCode expected)
    {
        await using var ensemble = await GrainKeeperTestEnsemble.StartAsync(servers, new()
        {
            Configure = c => c with { Replica = c.Replica with { MaxTxnBytes = limitMiB << 20 } },
        });
        await using var client = await ensemble.ConnectAsync(o => o with { SessionTimeout = TimeSpan.FromSeconds(40) });
        await client.CreateAsync("/p", acl: Large);

        var result = await client.TryMultiAsync([.. Enumerable.Range(0, nodes)
            .Select(n => new TreeOperation.Create($"/p/{n}", default, Acl: AclList.Inherited))]);
        await ensemble.KillAsync(1);
        await ensemble.RestartAsync(1);

        await using var later = await ensemble.ConnectAsync();
        await later.SyncAsync("/");
        Assert.Equal(expected, result.Succeeded ? ErrorCode.Ok : result.Results[result.FailedAt].Error);
        Assert.Equal(result.Succeeded ? nodes : 0, (await later.GetChildrenAsync("/p")).Names.Count);
    }
}
