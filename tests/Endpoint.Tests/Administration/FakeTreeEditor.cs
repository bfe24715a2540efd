using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>
/// Records the requested changes. The node <c>/a</c> already exists, the tree <c>shop</c> has no leader, and changes of <c>/slow</c> time
/// out.
/// </summary>
internal sealed class FakeTreeEditor : ITreeEditor
{
    public List<string> Asked { get; } = [];

    public Task<NodeChangeResult> ChangeAsync(string tree, Credentials caller, OpCode type, ReadOnlyMemory<byte> request, CancellationToken cancellationToken)
    {
        var (path, reported) = Describe(type, request.Span);
        Asked.Add($"{string.Join(' ', caller.Identities.ToArray().Select(i => $"{i.Scheme}:{i.Id}"))} {type} {path} {reported}");
        return Task.FromResult(
            tree == "shop" ? NodeChangeResult.NoLeader
            : path == "/slow" ? new NodeChangeResult(null, true)
            : new NodeChangeResult(path == "/a" && type == OpCode.Create ? ErrorCode.NodeExists : ErrorCode.Ok, true));
    }

    private static (string Path, string Error) Describe(OpCode type, ReadOnlySpan<byte> request)
    {
        var reader = new JuteReader(request);
        switch (type)
        {
            case OpCode.Create:
                var create = CreateRequest.Read(ref reader, type);
                return (Encoding.UTF8.GetString(create.Path), $"'{Encoding.UTF8.GetString(create.Data)}' {AclJuteConverter.ToList(create.Acl)} {(CreateMode)create.Flags}");
            case OpCode.SetData:
                var set = SetDataRequest.Read(ref reader);
                return (Encoding.UTF8.GetString(set.Path), $"'{Encoding.UTF8.GetString(set.Data)}' {set.Version}");
            case OpCode.Multi:
                var first = MultiHeader.Read(ref reader).Type;
                var check = CheckStatRequest.Read(ref reader);
                var second = MultiHeader.Read(ref reader).Type;
                var (path, change) = Describe(second, request[reader.Position..]);
                return (path, $"{first} 0x{check.Stat.Czxid:x} {check.Stat.Ctime}, {second} {change}");
            default:
                var delete = PathVersionRequest.Read(ref reader);
                return (Encoding.UTF8.GetString(delete.Path), $"{delete.Version}");
        }
    }
}
