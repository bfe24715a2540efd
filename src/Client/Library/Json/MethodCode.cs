using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Reflection.Emit;
using System.Runtime.CompilerServices;
using GrainKeeper.Contracts.Values;

namespace GrainKeeper.Client.Json;

/// <summary>One instruction of a method.</summary>
/// <param name="Code">The operation.</param>
/// <param name="Operand">A literal, a token, the distance of a branch, or the index of a variable.</param>
/// <param name="Member">The field, method or type that it names.</param>
internal readonly record struct Instruction(OpCode Code, long Operand, MemberInfo? Member)
{
    /// <summary>Whether it loads a number or a text.</summary>
    public bool IsLiteral => Is("ldc") || Is("ldstr");

    /// <summary>Whether it branches on a condition.</summary>
    public bool IsCondition => Code.FlowControl == FlowControl.Cond_Branch;

    /// <summary>Whether the operation's name has a prefix, which covers its short forms.</summary>
    public bool Is(string prefix) => Code.Name!.StartsWith(prefix, StringComparison.Ordinal);
}

/// <summary>Reads a program's compiled code, without the probes of tools for code coverage.</summary>
[RequiresUnreferencedCode(ClientJson.Reflection)]
internal static class MethodCode
{
    private const int MaxMethods = 100;

    private static readonly Dictionary<short, OpCode> Codes =
        typeof(OpCodes).GetFields().Select(f => (OpCode)f.GetValue(null)!).ToDictionary(code => code.Value);

    // Stands for code that cannot be read, and so may do anything.
    private static readonly Instruction Unknown = new(OpCodes.Calli, 0, null);

    private static readonly string[] PureNamespaces =
    [
        "System.Collections", "System.Globalization", "System.Linq", "System.Numerics",
        "System.Runtime.CompilerServices", "System.Text",
    ];

    private static readonly string[] PureClasses =
    [
        "Array", "BitConverter", "CollectionsMarshal", "Convert", "Enum", "IDisposable", "ImmutableCollectionsMarshal",
        "Math", "MathF", "MemoryExtensions", "MemoryMarshal", "Object", "Path", "String", "StringComparer", "Uri",
        "UriBuilder", "Version",
    ];

    // The members of those types that depend on the clock, on chance or on the machine.
    private static readonly string[] ImpurePrefixes =
    [
        "get_Now", "get_UtcNow", "get_Today", "get_Local", "ToLocalTime", "get_CurrentCulture", "get_CurrentUI",
        "get_CurrentRegion", "NewGuid", "CreateVersion7", "Shuffle", "GetHashCode", "GetTemp", "GetRandom",
        "GetFullPath", "Exists",
    ];

    /// <summary>Returns the instructions of a method.</summary>
    public static List<Instruction> Of(MethodBase? method)
    {
        try
        {
            return RuntimeFeature.IsDynamicCodeSupported && method?.GetMethodBody()?.GetILAsByteArray() is { } body
                ? WithoutProbes(Decode(method, body))
                : [Unknown];
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // For example, the method uses an assembly that is not deployed.
            return [Unknown];
        }
    }

    /// <summary>Returns the instructions of a getter, and of the program's methods that it calls.</summary>
    public static List<Instruction> OfGetter(PropertyInfo property) =>
        WithCallees([new(OpCodes.Call, 0, property.GetMethod)])[1..];

    /// <summary>Appends the instructions of the program's methods, lambdas and iterators that some code uses.</summary>
    public static List<Instruction> WithCallees(IEnumerable<Instruction> code)
    {
        List<Instruction> all = [.. code];
        HashSet<MethodBase> seen = [];
        for (var i = 0; i < all.Count; i++)
        {
            if (all[i].Member is MethodBase { DeclaringType: { } type } method
                && !ValueShape.IsOfLibrary(type) && seen.Add(method))
            {
                var machine = method.GetCustomAttribute<StateMachineAttribute>()?.StateMachineType;
                all.AddRange(seen.Count > MaxMethods
                    ? [Unknown]
                    : Of(machine?.GetMethod("MoveNext", ValueShape.Declared) ?? method));
            }
        }

        return all;
    }

    /// <summary>Returns the fields of a type that some code uses.</summary>
    public static List<FieldInfo> FieldsIn(List<Instruction> code, Type owner) =>
        [.. ValueShape.FieldsOf(owner).Where(field => code.Exists(step => Names(step, field)))];

    /// <summary>Whether an instruction names a member.</summary>
    public static bool Names(Instruction step, MemberInfo? member) =>
        member is not null && step.Member?.HasSameMetadataDefinitionAs(member) == true;

    /// <summary>Whether an instruction depends only on its operands, provided that its callees do.</summary>
    public static bool IsPure(Instruction step) => step.Member switch
    {
        null or Type => step.Code != Unknown.Code,
        { DeclaringType: null } => false,
        { DeclaringType: var type } member when ValueShape.IsOfLibrary(type) => IsPure(type)
            && !Array.Exists(ImpurePrefixes, prefix => member.Name.StartsWith(prefix, StringComparison.Ordinal)),

        // The compiler caches lambdas and literals in static fields.
        FieldInfo field => !field.IsStatic || field.DeclaringType!.Name[0] == '<',
        var member => member is not MethodBase { IsVirtual: true, IsFinal: false, DeclaringType.IsSealed: false },
    };

    private static bool IsPure(Type type) => type.Namespace is not { } space || PureClasses.Contains(type.Name)
        || (space == "System" && type.IsValueType && type != typeof(HashCode))
        || type.IsAssignableTo(typeof(Delegate)) || type.IsAssignableTo(typeof(Exception))
        || Array.Exists(PureNamespaces, prefix => space.StartsWith(prefix, StringComparison.Ordinal));

    // A probe passes literals to a static method without a result, or sets a byte behind a static pointer.
    private static List<Instruction> WithoutProbes(IEnumerable<Instruction> code)
    {
        List<Instruction> kept = [];
        foreach (var step in code.Where(step => step.Code != OpCodes.Nop))
        {
            if (step.Code == OpCodes.Call && step.Member is MethodInfo { IsStatic: true } method
                && method.ReturnType == typeof(void) && method.GetParameters().Length is > 0 and var count
                && kept.TakeLast(count).All(argument => argument.IsLiteral))
            {
                kept.RemoveRange(kept.Count - count, count);
            }
            else if (step.Code == OpCodes.Stind_I1
                && kept is [.., { Member: FieldInfo { IsStatic: true } }, { IsLiteral: true }, var offset, _]
                && offset.Code == OpCodes.Add)
            {
                kept.RemoveRange(kept.Count - 4, 4);
            }
            else
            {
                kept.Add(step);
            }
        }

        return kept;
    }

    private static IEnumerable<Instruction> Decode(MethodBase method, byte[] body)
    {
        var ofType = method.DeclaringType!.GetGenericArguments();
        var ofMethod = method.IsGenericMethod ? method.GetGenericArguments() : null;
        for (var at = 0; at < body.Length;)
        {
            var code = Codes[body[at] == 0xFE ? unchecked((short)(0xFE00 | body[at + 1])) : body[at]];
            at += code.Size;
            (int Size, long Value) operand = code.OperandType switch
            {
                OperandType.InlineNone => (0, code.Name is [.., '.', >= '0' and <= '9' and var n] ? n - '0' : 0),
                OperandType.ShortInlineBrTarget or OperandType.ShortInlineI => (1, unchecked((sbyte)body[at])),
                OperandType.ShortInlineVar => (1, body[at]),
                OperandType.InlineVar => (2, BitConverter.ToUInt16(body, at)),
                OperandType.InlineI8 or OperandType.InlineR => (8, BitConverter.ToInt64(body, at)),
                OperandType.InlineSwitch => (4 + (4 * BitConverter.ToInt32(body, at)), 0),
                _ => (4, BitConverter.ToInt32(body, at)),
            };
            at += operand.Size;
            var member = code.OperandType is OperandType.InlineField or OperandType.InlineMethod
                or OperandType.InlineType ? method.Module.ResolveMember((int)operand.Value, ofType, ofMethod) : null;
            yield return new(code, operand.Value, member);
        }
    }
}
