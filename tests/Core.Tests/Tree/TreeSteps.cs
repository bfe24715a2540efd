using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Changes and copies a tree.</summary>
internal static class TreeSteps
{
    public static void Add(this DataTree tree, params string[] paths) =>
        Array.ForEach(paths, path => tree.ApplyNext(TestTransactions.Create(tree, path, [1])));

    public static byte[] Deletion(params string[] paths) => TestTransactions.Make(
        OpCode.Multi, writer => Array.ForEach(paths, path => writer.Delete(OpCode.Delete, TreeText.Utf8(path))));

    public static void Delete(this DataTree tree, params string[] paths) => tree.ApplyNext(Deletion(paths));

    public static byte[] Slice(this TreeStateReader reader, int bytes = int.MaxValue)
    {
        var buffer = new ArrayBufferWriter<byte>();
        reader.ReadNext(buffer, bytes);
        return buffer.WrittenSpan.ToArray();
    }

    /// <summary>Decodes all slices before it adds their nodes, as a server may do at its start.</summary>
    public static DataTree Load(Zxid start, params byte[][] slices)
    {
        var writer = new TreeStateWriter();
        slices.Select(slice => writer.BeginWrite(slice)).ToList().ForEach(add => add());
        return writer.Complete(start);
    }

    public static DataTree Copy(this DataTree tree) => Load(tree.LastApplied, tree.OpenState().Slice());
}
