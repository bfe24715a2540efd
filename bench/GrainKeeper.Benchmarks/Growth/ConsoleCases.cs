using GrainKeeper.Benchmarks.Transactions;
using GrainKeeper.Client;

namespace GrainKeeper.Benchmarks.Growth;

/// <summary>The cases of <c>gk</c>. It runs in this process, so that its allocations are counted.</summary>
internal static class ConsoleCases
{
    public static async Task UndoNodeAsync(Trial trial, Meter meter)
    {
        var client = await trial.LoadAsync(trial.Groups());
        await MeasureUndoAsync("`gk restore -r` undoes one change; nodes", trial, meter, client, $"-r {trial.Top}");
    }

    public static async Task UseQuotasAsync(Trial trial, Meter meter)
    {
        var client = await trial.LoadAsync(trial.Children());
        var quotas = $"/zookeeper/quota{trial.Top}";
        await client.CreateAsync(quotas);
        await Trial.EachAsync(trial.Size, async i =>
        {
            await client.CreateAsync($"{quotas}/{i}");
            await client.CreateAsync($"{quotas}/{i}/zookeeper_limits", "count=-1,bytes=-1=;countHardLimit=100");
            await client.CreateAsync($"{quotas}/{i}/zookeeper_stats", "count=0,bytes=0");
        });
        await MeasureUndoAsync("`gk restore` undoes one change; unrelated quotas", trial, meter, client, trial.Top);
        await meter.MeasureAsync(
            "`gk listquota`, for each quota; quotas", _ => GkAsync(trial, "listquota"), trial.Size);
        await client.DeleteSubtreeAsync(quotas);
    }

    public static async Task UndoAclsAsync(Trial trial, Meter meter)
    {
        var zxid = (await (await trial.LoadAsync(trial.Groups())).SetDataAsync(trial.Top, "right")).Mzxid;
        await meter.MeasureAsync(
            "`gk restore -r` undoes ACLs, for each ACL; nodes",
            _ => GkAsync(trial, $"restore -r {trial.Top} --at 0x{zxid:x} --yes"),
            trial.Size + 1,
            _ => GkAsync(trial, $"setAcl {trial.Top} world:anyone:r --recursive --yes"));
    }

    private static Task MeasureUndoAsync(
        string title, Trial trial, Meter meter, GrainKeeperClient client, string target)
    {
        var zxid = 0L;
        return meter.MeasureAsync(
            title,
            _ => GkAsync(trial, $"restore {target} --at 0x{zxid:x} --yes"),
            prepare: async _ =>
            {
                zxid = (await client.SetDataAsync(trial.Top, "right")).Mzxid;
                await client.SetDataAsync(trial.Top, "wrong");
            });
    }

    private static async Task GkAsync(Trial trial, string command)
    {
        var words = $"{command} --server {trial.Servers} --auth digest:{TxEnsemble.Credentials}".Split(' ');
        if (await Task.Run(() => AppDomain.CurrentDomain.ExecuteAssemblyByName("gk", words)) is not 0 and var code)
        {
            throw new InvalidOperationException($"gk {command} ended with {code}");
        }
    }
}
