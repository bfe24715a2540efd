using System.Buffers;
using System.Text;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests that users without a session can change nodes and read their history, as far as the ACLs permit.</summary>
[Trait("Tier", "Full")]
public sealed class SessionlessAccessTests
{
    [Fact]
    public async Task Changes_and_history_reads_without_a_session_are_checked_against_ACLs()
    {
        await using var cluster = new MiniCluster(1, withGrains: true);
        await cluster.StartAsync([.. cluster.Ids]);
        await cluster.WaitForLeaderAsync();
        var services = Assert.Single(cluster.Running).Services;
        var (editor, viewer) = (services.GetRequiredService<ITreeEditor>(), services.GetRequiredService<ITreeViewer>());

        Assert.Equal(ErrorCode.Ok, await ChangeAsync(Credentials.Server, OpCode.Create, w => Create(w, new AclList([new AclEntry(Permissions.Read, "digest", "joe:x")]))));
        Assert.Equal(ErrorCode.NoAuth, await ChangeAsync(Credentials.None, OpCode.SetData, w => new SetDataRequest("/a"u8, "2"u8, false, -1).Write(w)));
        Assert.Equal(ErrorCode.BadVersion, await ChangeAsync(Credentials.Server, OpCode.SetData, w => new SetDataRequest("/a"u8, "2"u8, false, 7).Write(w)));
        Assert.Equal(ErrorCode.Ok, await ChangeAsync(Credentials.Server, OpCode.SetData, w => new SetDataRequest("/a"u8, "2"u8, false, 0).Write(w)));
        Assert.Null((await editor.ChangeAsync("none", Credentials.Server, OpCode.Delete, default, CancellationToken.None)).Error);

        Assert.Equal(["Create 1", "SetData 2"], (await PastAsync(Credentials.Server))!);
        Assert.Null(await PastAsync(Credentials.None));

        async Task<ErrorCode?> ChangeAsync(Credentials caller, OpCode type, Action<JuteWriter> write)
        {
            var request = new ArrayBufferWriter<byte>();
            write(new JuteWriter(request));
            return (await editor.ChangeAsync("root", caller, type, request.WrittenMemory, CancellationToken.None)).Error;
        }

        async Task<string[]?> PastAsync(Credentials caller)
        {
            var report = await viewer.ReadHistoryAsync("root", caller, new HistoryQuery(0, "/a"u8.ToArray(), false, default, default, 10), CancellationToken.None);
            return report!.IsAllowed ? [.. report.Changes.Select(c => $"{c.Type} {Encoding.UTF8.GetString(c.Data.Span)}")] : null;
        }
    }

    [Fact]
    public async Task Change_without_a_session_does_not_exceed_a_hard_quota()
    {
        await using var silo = await TestSilo.StartNewAsync(
            change: c => c with { Replica = c.Replica with { EnforceQuota = true } });
        await Gk.RunAsync(silo, ["create", "/a", "1"]);
        await Gk.RunAsync(silo, ["--auth", TestSilo.Administrator, "setquota", "/a", "-B", "9"]);
        var request = new ArrayBufferWriter<byte>();
        new SetDataRequest("/a"u8, new byte[10], false, -1).Write(new JuteWriter(request));

        var result = await silo.Services.GetRequiredService<ITreeEditor>()
            .ChangeAsync("root", Credentials.Server, OpCode.SetData, request.WrittenMemory, default);

        Assert.Equal(ErrorCode.QuotaExceeded, result.Error);
    }

    private static void Create(JuteWriter writer, AclList acl)
    {
        var list = new ArrayBufferWriter<byte>();
        AclJuteConverter.Write(new JuteWriter(list), acl);
        var reader = new JuteReader(list.WrittenSpan);
        new CreateRequest("/a"u8, "1"u8, false, AclVector.Read(ref reader), (int)CreateMode.Persistent).Write(writer, OpCode.Create);
    }
}
