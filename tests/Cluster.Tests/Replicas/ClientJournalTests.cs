using System.Collections.Concurrent;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Replicas;

[Trait("Tier", "Full")]
public sealed class ClientJournalTests
{
    [Fact]
    public async Task Names_of_a_burst_reach_other_servers_and_only_those_of_existing_sessions_stay_in_memory()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        await cluster.WaitForLeaderAsync();
        await using var client = await cluster.ConnectAsync(1);
        await cluster.WaitUntilSynchronizedAsync();
        var name = new ClientName(new string('a', 100), "host", 1, "1");
        long[] ended = [.. Enumerable.Range(1, 3_000).Select(i => (long)i)];
        long[] zxids = [.. ended.Select(_ => 1L)];

        Array.ForEach(ended, session => Journal(1).Add(new(session, name, null, [])));

        await Eventually.Is(HasAllNames, "the copies of all names");
        await Eventually.Is(() => Latest(ended[0]) is null, "the next file");
        Assert.Equal(Environment.ProcessId, Latest(client.SessionId)?.Claimed.ProcessId);

        await cluster.StopAsync(2);
        await cluster.StartAsync(2);
        await cluster.WaitForLeaderAsync();

        Assert.Null(Latest(ended[0]));
        Assert.Equal(Environment.ProcessId, Latest(client.SessionId)?.Claimed.ProcessId);

        ClientJournal Journal(int server) =>
            cluster[server].Services.GetRequiredService<TreeHosts>().Find("root")!.Replica!.Journal;

        SessionClient? Latest(long session) => Journal(2).Complete([new(session, 0, 0, false)]).Single().Client;

        bool HasAllNames() => Journal(2).Find(ended, zxids).All(found => found?.Claimed == name);
    }

    [Fact]
    public async Task Grain_calls_start_on_the_thread_pool_so_that_the_object_pools_of_Orleans_do_not_grow()
    {
        var filter = new ThreadRecorder();
        await using var cluster = new MiniCluster(3, withGrains: true, configureSilo: silo =>
            silo.Services.AddSingleton<IEnumerable<IOutgoingGrainCallFilter>>([filter]));
        await cluster.StartAsync([.. cluster.Ids]);
        await cluster.WaitForLeaderAsync();
        await cluster.WaitUntilSynchronizedAsync();
        var inspector = cluster[1].Services.GetRequiredService<IEnsembleInspector>();
        string[] methods = [nameof(IServerMonitorGrain.AddClients), nameof(IServerMonitorGrain.Inspect)];

        await using var client = await cluster.ConnectAsync(1);
        await BackgroundScheduler.Reports.RunAsync(() =>
            inspector.AnswerAsync("root", Credentials.Server, new InspectionQuery(InspectionTopic.Traffic)));

        await Eventually.Is(() => !methods.Except(filter.Calls.Select(call => call.Method)).Any(), "both calls");
        Assert.Empty(filter.Calls.Where(call => !call.IsOnPool).Select(call => call.Method).Intersect(methods));
    }

    private sealed class ThreadRecorder : IOutgoingGrainCallFilter
    {
        public ConcurrentQueue<(string Method, bool IsOnPool)> Calls { get; } = new();

        public Task Invoke(IOutgoingGrainCallContext context)
        {
            Calls.Enqueue((context.MethodName, Thread.CurrentThread.IsThreadPoolThread));
            return context.Invoke();
        }
    }
}
