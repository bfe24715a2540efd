using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Reflection.Emit;
using System.Runtime.CompilerServices;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Contracts.Values;
using static GrainKeeper.Client.Json.MethodCode;

namespace GrainKeeper.Client.Json;

/// <summary>Where a field gets its value when JSON is read.</summary>
internal enum FieldOrigin
{
    /// <summary>Only from the stored value.</summary>
    Stored,

    /// <summary>From a constructor or setter. If it then differs from the written value, that was lost.</summary>
    Assigned,

    /// <summary>From a formula of the constructor. The written value may be outdated, as after <c>with</c>.</summary>
    Computed,
}

/// <summary>
/// Reads from a type's compiled code how it assigns a field. A trial would take the machine's name for a constant.
/// </summary>
[RequiresUnreferencedCode(ClientJson.Reflection)]
internal static class FieldUse
{
    private const int MaxNestedTypes = 100;

    // Prefixes of the methods of .NET's collections, and of LINQ.
    private static readonly string[] Changes =
        ["Add", "Insert", "Remove", "Clear", "Enqueue", "Dequeue", "TryDequeue", "Push", "Pop", "TryPop", "set_Item"];

    private static readonly string[] Filters = ["Where", "Take", "Skip", "Distinct", "Except"];

    /// <summary>Returns a field itself, or that of an automatic property; otherwise null.</summary>
    public static FieldInfo? OwnFieldOf(MemberInfo member) => member as FieldInfo ?? (JsonShapes.IsStored(member)
        ? member.DeclaringType!.GetField($"<{member.Name}>k__BackingField", ValueShape.Declared)
        : null);

    /// <summary>Whether each owner creates the field's object, and so shares it with no other owner.</summary>
    public static bool IsCreatedByOwner(FieldInfo field) =>
        ConstructorsOf(field).SelectMany(c => Assignments(c, field)).ToList() is [_, ..] all
        && all.TrueForAll(steps => steps is [.., var last] && last.Code == OpCodes.Newobj);

    /// <summary>Returns the origin of the field behind a member of a type.</summary>
    public static FieldOrigin OriginOf(FieldInfo field, MemberInfo member, JsonTypeInfo type)
    {
        if (!field.IsInitOnly)
        {
            return field.DeclaringType!.GetProperties().Where(p => p.CanRead)
                .SelectMany(p => Assignments(p.GetSetMethod(), field))
                .Any(steps => steps.Exists(step => step.Is("ldarg") && !step.Is("ldarga") && step.Operand == 1))
                ? FieldOrigin.Assigned
                : FieldOrigin.Stored;
        }

        var all = ConstructorsOf(field).Where(c => !CallsSibling(c)).ToList();
        var used = all.Find(c => c.Equals(type.ConstructorAttributeProvider)) ?? all.Find(c => c.GetParameters() is []);
        if (used is null || InputsOf(field, used, type) is not { } inputs)
        {
            return FieldOrigin.Stored;
        }

        var code = CodeIn(used);
        if (!all.TrueForAll(c => c == used || (inputs.Count == 0 && CodeIn(c).SequenceEqual(code)))
            || IsEmptyCollection(field, code) || (code.Exists(YieldsMutable) && CanChange(field, member))
            || inputs.Any(input => IsChangedByOwner(input, type.Type)))
        {
            return FieldOrigin.Stored;
        }

        // A copy of a parameter, or a function of one that changes later, may record the first value on purpose.
        return inputs.Count == 0 || code.TrueForAll(step => step.Is("ldarg")) || inputs.Any(HasSetter)
            ? FieldOrigin.Assigned
            : FieldOrigin.Computed;

        List<Instruction> CodeIn(ConstructorInfo c) => [.. Assignments(c, field).SelectMany(steps => steps)];
    }

    /// <summary>Returns the parameters that decide a field's value; null if more than they and literals do.</summary>
    private static HashSet<JsonPropertyInfo>? InputsOf(FieldInfo field, ConstructorInfo constructor, JsonTypeInfo type)
    {
        var parameters = type.Properties.Where(p => p is { AssociatedParameter.IsMemberInitializer: false }
            && p.AttributeProvider is MemberInfo member && !JsonShapes.IsIgnored(member)).ToList();
        var owned = ValueShape.FieldsOf(type.Type).ToList();
        Dictionary<long, HashSet<JsonPropertyInfo>?> locals = [];
        Dictionary<FieldInfo, HashSet<JsonPropertyInfo>?> fields = [];
        HashSet<JsonPropertyInfo>? result = null;
        var hasImpureBranch = false;
        foreach (var (steps, end) in Statements(constructor))
        {
            var code = WithCallees(steps);
            var variables = steps.Where(s => s.Is("ldloc") || s.Is("stloc")).DistinctBy(s => s.Operand).ToList();
            List<HashSet<JsonPropertyInfo>?> sources =
            [
                .. steps.Where(s => s.Is("ldarg") && s.Operand > 0)
                    .Select(s => Parameter(p => p.AssociatedParameter!.Position == s.Operand - 1
                        && !IsFiltered(p, constructor))),
                .. variables.Where(s => s.Is("ldloc") && !IsBuffer(constructor, s))
                    .Select(s => locals.GetValueOrDefault(s.Operand, [])),
                .. FieldsIn(code, type.Type).Where(f => !Names(end, f)).Select(f =>
                    Parameter(p => OwnFieldOf((MemberInfo)p.AttributeProvider!) == f) ?? fields.GetValueOrDefault(f)),
            ];
            var inputs = sources.Contains(null) || !code.TrueForAll(s => IsPure(s) && !IsOmitted(s.Member))
                ? null
                : sources.SelectMany(source => source!).ToHashSet();
            hasImpureBranch |= inputs is null && steps.Exists(step => step.IsCondition);
            if (Names(end, field))
            {
                if (inputs is null || (hasImpureBranch && result is not null))
                {
                    return null;
                }

                (result ??= []).UnionWith(inputs);
            }

            // A mutable object that comes from no parameter is state, and so are its views.
            if (owned.Find(f => Names(end, f)) is { } target)
            {
                var isState = fields.GetValueOrDefault(target, []) is null
                    || (inputs is { Count: 0 } && !IsImmutable(target.FieldType, []));
                fields[target] = inputs = isState ? null : inputs;
            }

            variables.ForEach(variable => locals[variable.Operand] = inputs);
        }

        return result;

        HashSet<JsonPropertyInfo>? Parameter(Predicate<JsonPropertyInfo> match) =>
            parameters.Find(match) is { } parameter ? [parameter] : null;
    }

    // A read does not get the first argument then, so a formula of it would give another result.
    private static bool IsFiltered(JsonPropertyInfo input, ConstructorInfo constructor) =>
        input.PropertyType != typeof(string) && FieldsBehind(input).SelectMany(field => Assignments(constructor, field))
            .Any(steps => steps.Exists(step => step.Member?.DeclaringType == typeof(Enumerable) && Is(step, Filters)));

    // The type's own method changes the input, but cannot change the result. So that records the first state.
    private static bool IsChangedByOwner(JsonPropertyInfo input, Type owner)
    {
        var (property, fields) = (input.AttributeProvider as PropertyInfo, FieldsBehind(input));
        var methods = owner.GetMethods(BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic)
            .Where(method => !method.IsSpecialName && !ValueShape.IsOfLibrary(method.DeclaringType!)).Select(Of);

        // A method that creates a collection may change only that one.
        return methods.Any(code => fields.Exists(field =>
            code.Exists(step => Names(step, field) || Names(step, property?.GetMethod) || IsAssignment(step, field))
            && code.Exists(step => IsAssignment(step, field) || (Is(step, Changes)
                && step.Member!.DeclaringType is { Namespace: "System.Collections.Generic" } collection
                && collection.IsAssignableFrom(field.FieldType) && !code.Exists(other => Creates(other, field))))));

        static bool Creates(Instruction step, FieldInfo field) => step.Member?.Name is "ToList" or "ToDictionary"
            or "ToHashSet" || (step.Is("newobj") && field.FieldType.IsAssignableFrom(step.Member!.DeclaringType));

        bool IsAssignment(Instruction step, FieldInfo field) =>
            !field.IsInitOnly && (Names(step, property?.SetMethod) || (step.Is("stfld") && Names(step, field)));
    }

    private static List<FieldInfo> FieldsBehind(JsonPropertyInfo input) => input.AttributeProvider is FieldInfo field
        ? [field]
        : FieldsIn(OfGetter((PropertyInfo)input.AttributeProvider!), input.DeclaringType);

    private static bool Is(Instruction step, string[] prefixes) => step.Member is MethodInfo method
        && Array.Exists(prefixes, prefix => method.Name.StartsWith(prefix, StringComparison.Ordinal));

    // The compiler uses one variable for all interpolated strings of a method.
    private static bool IsBuffer(MethodBase method, Instruction load) =>
        method.GetMethodBody()!.LocalVariables[(int)load.Operand].LocalType.Namespace
            == typeof(DefaultInterpolatedStringHandler).Namespace;

    private static bool IsOmitted(MemberInfo? member) =>
        member is FieldInfo field && JsonShapes.IsIgnored(ValueShape.PropertyOf(field) ?? member);

    private static bool HasSetter(JsonPropertyInfo input) => input.AttributeProvider is FieldInfo { IsInitOnly: false }
        || (input.AttributeProvider is PropertyInfo { SetMethod: { } setter }
            && setter.ReturnParameter.GetRequiredCustomModifiers() is []);

    // An empty collection is no constant: it exists to be filled.
    private static bool IsEmptyCollection(FieldInfo field, List<Instruction> code) =>
        CollectionAccess.ItemTypeOf(field.FieldType) is not null && !code.Exists(step => step.IsCondition)
        && code is [.., { Member: { } last }]
        && (last.Name is "Empty" or "get_Empty" || (last is ConstructorInfo { DeclaringType.Namespace: not null } create
            && create.GetParameters().All(p => CollectionAccess.ItemTypeOf(p.ParameterType) is null)));

    private static bool YieldsMutable(Instruction step) => step.Is("newarr") || step.Is("ldloc") || step.Member switch
    {
        ConstructorInfo constructor => !IsImmutable(constructor.DeclaringType!, []),
        MethodInfo method => !IsImmutable(method.ReturnType, []),
        FieldInfo field => !IsImmutable(field.FieldType, []),
        _ => false,
    };

    private static bool CanChange(FieldInfo field, MemberInfo member)
    {
        var getter = (member as PropertyInfo)?.GetMethod;
        var others = MethodsOf(field.DeclaringType!).Where(m => getter?.HasSameMetadataDefinitionAs(m) != true)
            .Where(m => !m.IsDefined(typeof(CompilerGeneratedAttribute)) || m.Name[0] == '<'
                || m.Name.StartsWith("get_", StringComparison.Ordinal))
            .SelectMany(Of);
        var isCast = CollectionAccess.ItemTypeOf(field.FieldType) is not null && others.Zip(others.Skip(1)).Any(pair =>
            (Names(pair.First, field) || Names(pair.First, getter))
            && (pair.Second.Is("castclass") || pair.Second.Is("isinst")));
        return isCast || !(IsImmutable(field.FieldType, [])
            || (field.IsPrivate && getter is not null && IsImmutable(getter.ReturnType, [])
                && !others.Any(step => step.Is("ldfld") && Names(step, field))));
    }

    private static bool IsImmutable(Type type, HashSet<Type> seen)
    {
        if (type.IsEnum || type == typeof(string) || type == typeof(Uri) || type == typeof(Version) || !seen.Add(type))
        {
            return true;
        }

        return seen.Count <= MaxNestedTypes && (ValueShape.IsOfLibrary(type)
            ? !type.IsArray && type.GenericTypeArguments.All(argument => IsImmutable(argument, seen))
                && ((type.IsValueType && type.Name is not ("Memory`1" or "ArraySegment`1"))
                    || type.Name == "IEnumerable`1" || type.Name.Contains("ReadOnly", StringComparison.Ordinal)
                    || type is { Namespace: "System.Collections.Immutable" or "System.Collections.Frozen" }
                        and { IsNested: false })
            : !type.IsAbstract && CollectionAccess.ItemTypeOf(type) is null && ValueShape.FieldsOf(type)
                .All(f => (f.IsInitOnly || type.IsValueType) && IsImmutable(f.FieldType, seen)));
    }

    private static IEnumerable<MethodBase> MethodsOf(Type type) =>
        type.GetMembers(ValueShape.Declared | BindingFlags.Static)
            .SelectMany(member => member is Type nested ? MethodsOf(nested) : member is MethodBase m ? [m] : []);

    // The compiler generates the constructor that copies a record.
    private static ConstructorInfo[] ConstructorsOf(FieldInfo field) => Array.FindAll(
        field.DeclaringType!.GetConstructors(ValueShape.Declared),
        c => !c.IsDefined(typeof(CompilerGeneratedAttribute)));

    // Such a constructor only chooses the arguments of another one.
    private static bool CallsSibling(ConstructorInfo constructor) =>
        Statements(constructor).ToList() is [(_, { Member: ConstructorInfo called })]
        && called.DeclaringType == constructor.DeclaringType;

    private static IEnumerable<List<Instruction>> Assignments(MethodBase? method, FieldInfo field) =>
        Statements(method).Where(statement => Names(statement.End, field)).Select(statement => statement.Steps);

    /// <summary>Splits a method at each assignment to its own object, and at the call of a base constructor.</summary>
    private static IEnumerable<(List<Instruction> Steps, Instruction End)> Statements(MethodBase? method)
    {
        List<Instruction> steps = [];
        foreach (var step in Of(method))
        {
            if (step.Member?.DeclaringType?.IsAssignableFrom(method!.DeclaringType) == true && (step.Is("stfld")
                || (method!.IsConstructor && step.Is("call") && (step.Member is ConstructorInfo
                    || step.Member.Name.StartsWith("set_", StringComparison.Ordinal)))))
            {
                yield return (steps, step);
                steps = [];
            }
            else
            {
                steps.Add(step);
            }
        }
    }
}
