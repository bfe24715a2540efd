using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Reflection.Emit;
using System.Runtime.CompilerServices;
using GrainKeeper.Contracts.Values;

namespace GrainKeeper.Client.Json;

/// <summary>
/// Reads from a type's compiled code how it uses a field, which neither names nor sample values can tell.
/// </summary>
[RequiresUnreferencedCode(ClientJson.Reflection)]
internal static class FieldUse
{
    private static readonly Dictionary<short, OpCode> Codes =
        typeof(OpCodes).GetFields().Select(f => (OpCode)f.GetValue(null)!).ToDictionary(code => code.Value);

    private static readonly OpCode[] OfReturn =
        [OpCodes.Nop, OpCodes.Stloc_0, OpCodes.Br_S, OpCodes.Ldloc_0, OpCodes.Ret];

    private static readonly Type[] Pure =
    [
        typeof(string), typeof(DefaultInterpolatedStringHandler), typeof(Math), typeof(decimal), typeof(TimeSpan),
        typeof(Uri), typeof(Version), typeof(int), typeof(long),
    ];

    /// <summary>Returns the field whose value or items a getter returns unchanged; otherwise null.</summary>
    public static FieldInfo? ShownBy(PropertyInfo property) =>
        Read(property.GetMethod).Where(step => !OfReturn.Contains(step.Code)).ToArray()
            is [var owner, { Member: FieldInfo field }, .. var rest]
        && owner.Code == OpCodes.Ldarg_0 && rest.All(KeepsItems) ? field : null;

    /// <summary>Whether each owner creates the field's object, and so shares it with no other owner.</summary>
    public static bool IsCreatedByOwner(FieldInfo field) =>
        ConstructorsOf(field).SelectMany(c => Assignments(c, field)).ToList() is [_, ..] all
        && all.TrueForAll(steps => steps is [.., var last] && last.Code == OpCodes.Newobj);

    /// <summary>Whether a field is a constant, or follows from what JSON passes to a constructor or setter.</summary>
    public static bool IsDerived(FieldInfo field, ICustomAttributeProvider? constructor) => field.IsInitOnly
        ? ConstructorsOf(field) is [var only] && (only.Equals(constructor) || only.GetParameters() is [])
            && Assignments(only, field).ToList() is [var value] && value.TrueForAll(IsPure)
        : field.DeclaringType!.GetProperties().Where(p => p.CanRead)
            .SelectMany(p => Assignments(p.GetSetMethod(), field))
            .Any(steps => steps.Exists(step => step.Code == OpCodes.Ldarg_1));

    private static bool KeepsItems(Step step) => step.Member is MethodBase { DeclaringType: { } type } method
        && ValueShape.IsOfLibrary(type)
        && (method.Name is "AsReadOnly" or "AsEnumerable" or "ToList" or "ToArray" or "ToImmutableList"
            or "ToImmutableArray" || (method.IsConstructor && type.Namespace == "System.Collections.ObjectModel"));

    private static bool IsPure(Step step) => step.Member is null
        ? step.Code.Name!.Split('.')[0] is not ("ldloc" or "newarr")
        : Pure.Contains(step.Member.DeclaringType) && step.Member is not MethodInfo { ReturnType.IsArray: true };

    // The compiler generates the constructor that copies a record.
    private static ConstructorInfo[] ConstructorsOf(FieldInfo field) => Array.FindAll(
        field.DeclaringType!.GetConstructors(ValueShape.Declared),
        c => !c.IsDefined(typeof(CompilerGeneratedAttribute)));

    /// <summary>Returns the steps before each assignment to a field, back to the previous assignment.</summary>
    private static IEnumerable<List<Step>> Assignments(MethodBase? method, FieldInfo field)
    {
        List<Step> steps = [];
        foreach (var step in Read(method).Where(step => step.Member?.DeclaringType != typeof(object)))
        {
            if (step.Code != OpCodes.Stfld)
            {
                steps.Add(step);
                continue;
            }

            if (step.Member!.HasSameMetadataDefinitionAs(field))
            {
                yield return steps;
            }

            steps = [];
        }
    }

    private static IEnumerable<Step> Read(MethodBase? method)
    {
        var body = (RuntimeFeature.IsDynamicCodeSupported ? method?.GetMethodBody()?.GetILAsByteArray() : null) ?? [];
        for (var at = 0; at < body.Length;)
        {
            var code = Codes[body[at] == 0xFE ? unchecked((short)(0xFE00 | body[at + 1])) : body[at]];
            at += code.Size;
            yield return new(code, code.OperandType is OperandType.InlineField or OperandType.InlineMethod
                ? method!.Module.ResolveMember(
                    BitConverter.ToInt32(body, at), method.DeclaringType!.GenericTypeArguments, null)
                : null);
            at += code.OperandType switch
            {
                OperandType.InlineNone => 0,
                OperandType.ShortInlineBrTarget or OperandType.ShortInlineI or OperandType.ShortInlineVar => 1,
                OperandType.InlineVar => 2,
                OperandType.InlineI8 or OperandType.InlineR => 8,
                OperandType.InlineSwitch => 4 + (4 * BitConverter.ToInt32(body, at)),
                _ => 4,
            };
        }
    }

    private readonly record struct Step(OpCode Code, MemberInfo? Member);
}
