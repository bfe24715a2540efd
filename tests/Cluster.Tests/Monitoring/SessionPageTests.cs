using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Monitoring;

/// <summary>Tests the query behind <c>/api/sessions</c> on running servers.</summary>
[Trait("Tier", "Full")]
public sealed class SessionPageTests
{
    [Fact]
    public async Task Pages_have_the_sessions_of_all_servers_by_id_with_whole_paths_and_name_silent_servers()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        var inspector = cluster[1].Services.GetRequiredService<IEnsembleInspector>();
        await cluster.WaitForLeaderAsync();
        await cluster.WaitForFullMeshAsync();
        Assert.Empty((await PageAsync(long.MinValue))!.Sessions);
        await using var first = await cluster.ConnectAsync(1);
        await using var second = await cluster.ConnectAsync(2);
        var path = "/" + new string('n', 3_000);
        await second.CreateAsync(path, mode: CreateMode.Ephemeral);
        await second.GetDataAsync(path, _ => { });
        await cluster.WaitUntilSynchronizedAsync();

        var one = (await PageAsync(long.MinValue))!;
        var two = (await PageAsync(one.Next!.Value))!;

        Assert.Equal((2, Math.Max(first.SessionId, second.SessionId), null), (one.Total, one.Next, two.Next));
        Assert.Equal(
            new[] { (first.SessionId, 1, "", ""), (second.SessionId, 2, path, path) }.Order(),
            one.Sessions.Concat(two.Sessions)
                .Select(s => (s.Id, s.Server ?? 0, string.Concat(s.Nodes!), string.Concat(s.Watched!))));
        Assert.Empty(two.Silent);
        Assert.Null(await inspector.PageSessionsAsync("none", Credentials.None, 0, 1));

        await cluster.KillAsync(3);
        Assert.Equal(3, Assert.Single((await PageAsync(long.MinValue))!.Silent));

        Task<SessionsById?> PageAsync(long from) => inspector.PageSessionsAsync("root", Credentials.None, from, 1);
    }
}
